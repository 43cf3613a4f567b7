/* A whole backup from a node that holds only some partitions (SYNC, `redis-cli --rdb`).
 *
 *     snapshot for a follower ◀── records ── this service ── ASK ──▶ a holder's service, or its own
 *     (replication/primary/)                               ◀─ ANSWER ─
 *
 * The partitions are fetched one after the other. A holder takes an image of one (store/replay/image.h),
 * which follows the changes until it is through. So each partition is as it was at one moment, but not all at
 * the same one. If the holder fails or gives the partition up, that begins again at another.
 *
 *     LINK_BACKUP   ASK u8    | number | partition u8 | begins it u8
 *                   ANSWER u8 | number | enum answer_kind u8 | has TTLs of fields u8 | records
 *
 * Bounds: one question is under way. Its answer has about ANSWER_BYTES, and the changes since the one before.
 * All of it runs on shard 0. Tests: test/blackbox/placement/whole_backup_test.py. */
#ifndef WEFT_CLUSTER_BACKUP_BACKUP_H
#define WEFT_CLUSTER_BACKUP_BACKUP_H

#include "shard/service.h"

extern const struct service backup_service;

#endif
