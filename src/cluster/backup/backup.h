/* A member's backups (SYNC, `redis-cli --rdb`). A node that holds everything takes its own snapshot (gate.c).
 * Any other gathers one:
 *
 *     snapshot for a follower ◀── records ── this service ── ASK ──▶ a holder's service, or its own
 *     (replication/primary/)                               ◀─ ANSWER ─
 *
 * The partitions are fetched one after the other. A holder takes an image of one (store/replay/image.h),
 * which follows the changes until it is through. So each partition is as it was at one moment, but not all at
 * the same one. If the holder fails or gives the partition up, that begins again at another.
 *
 * An answer may take any time. It is awaited for as long as its link is up and its holder does not hang. For
 * that, whatever loses a message closes the link. On the next link the question is repeated, and gets the
 * same answer: a holder keeps that and its image for KEPT_US without a link. A backup fails if a partition
 * has had no holder for PATIENCE_US, or has been begun ATTEMPTS_MAX times.
 *
 *     LINK_BACKUP   ASK u8    | number | partition u8 | begins it u8
 *                   ANSWER u8 | number | enum answer_kind u8 | has TTLs of fields u8 | records
 *
 * A question that neither begins a partition nor is for the open one closes that, and is refused.
 *
 * Bounds: one question is under way. Its answer has about ANSWER_BYTES, and the changes since the one before.
 * All of it runs on shard 0. Tests: test/blackbox/placement/whole_backup_test.py. */
#ifndef WEFT_CLUSTER_BACKUP_BACKUP_H
#define WEFT_CLUSTER_BACKUP_BACKUP_H

#include "replication/primary/followers.h"
#include "shard/service.h"

extern const struct service backup_service;

/* The one place that decides whether a member's snapshot may begin and go on, and from which source. */
snapshot_gate backup_gate;

#endif
