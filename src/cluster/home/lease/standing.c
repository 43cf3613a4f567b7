/* What a node knows of its own past: its standing, the record that it keeps on disk, and how peers recognize
 * an old copy of that disk. See lease.h. */
#include "cluster/home/lease/internal.h"

void lease_set_standing(struct lease *lease, enum standing standing)
{
    /* Invariant 2: only a record vouches for a log that no home has confirmed, and only a group's log
     * counts. */
    DCHECK(standing != STANDING_WHOLE || (lease->started_whole && lease->status.record.is_trusted));
    DCHECK(standing < STANDING_WHOLE || lease->status.group);
    lease->standing = standing;
    lease->status.may_vote = standing >= STANDING_WHOLE;
    lease->status.is_current = standing == STANDING_CURRENT;
}

void lease_lose_log(struct lease *lease)
{
    if (lease->standing > STANDING_TRUSTED) lease_set_standing(lease, STANDING_TRUSTED);
    lease->has_target = lease->started_whole = false;
    lease->lost_us = lease->now_us;
}

/* As after a start without a disk, it waits out the votes that it may have given. */
void lease_lose_all(struct lease *lease)
{
    CHECK(!lease->status.term && !lease->campaign); /* invariant 3: it leads, follows and campaigns no more */
    lease_lose_log(lease);
    lease_set_standing(lease, STANDING_LOST);
    lease->disk_use = DISK_DONE;
    lease->ready_us = lease->now_us + LEASE_US;
    lease->voted = 0;
}

void lease_use_record(struct lease *lease)
{
    const struct lease_record *record = &lease->status.record;
    if (lease->disk_use != DISK_UNUSED) return;
    lease->disk_use = DISK_DONE;
    if (record->group != lease->status.group || !record->is_trusted) return;
    DCHECK(lease->standing == STANDING_LOST); /* what it has promised since its start is not overwritten */
    const bool is_whole = lease->started_whole && lease->facts.log.group == record->group;
    lease_set_standing(lease, is_whole ? STANDING_WHOLE : STANDING_TRUSTED);
    lease->disk_use = DISK_RELIED_ON;
    lease->followed = record->followed;
    if (lease->promised < record->promised) lease->promised = record->promised;
}

/* A home with a lease has every entry that this node may have acknowledged before. A node that has forgotten
 * its votes can tell only after the wait that none of them has elected a higher term. */
void lease_recover(struct lease *lease, const struct peer *home)
{
    const struct home_mark *log = &lease->facts.log;
    CHECK(lease->status.role == LEASE_FOLLOWER && home->said.state.term == lease->status.term);
    if (!lease->has_target && says(home, NODE_HAS_LEASE) && home->echoed_us >= lease->lost_us &&
        (lease->standing != STANDING_LOST || home->echoed_us >= lease->ready_us)) {
        DCHECK(lease->standing != STANDING_LOST || lease->now_us >= lease->ready_us); /* invariant 4 */
        if (lease->standing == STANDING_LOST) lease_set_standing(lease, STANDING_TRUSTED);
        lease->has_target = true;
        lease->target = home->said.log.index;
    }
    if (lease->has_target && log->group == lease->status.group && log->term == lease->status.term &&
        log->index >= lease->target)
        lease_set_standing(lease, STANDING_CURRENT);
}

/* ---- old disks ---- */

static bool has_gone_back(const struct peer *peer, const struct lease_progress *known)
{
    const struct home_mark acknowledged = {.term = known->term, .index = known->index};
    return peer->said.more.followed < known->followed ||
           (says(peer, NODE_MAY_VOTE) && home_mark_is_before(&peer->said.log, &acknowledged));
}

static void note_progress(struct lease *lease, struct peer *peer, struct lease_progress *known)
{
    const struct lease_message *said = &peer->said;
    /* Invariant 2: an old disk must not lower the mark by which it is recognized. */
    DCHECK(!said->more.relies_on_disk || !has_gone_back(peer, known));
    if (!says(peer, NODE_MAY_VOTE) || said->log.group != said->state.group) return;
    known->followed = said->more.followed;
    if (said->more.held) *known = (struct lease_progress){said->log.term, said->more.held, known->followed};
    if (peer->is_noted || said->more.relies_on_disk) return;
    peer->is_noted = true;
    lease->status.record_version++;
}

void lease_check_disks(struct lease *lease, struct peer *peer)
{
    const struct lease_extension *more = &peer->said.more;
    struct lease_progress *known = &lease->status.record.peers[peer->origin % ORIGIN_NODES];
    const bool is_known = peer->said.state.group == lease->status.record.group;
    peer->is_doubted = is_known && more->relies_on_disk && (peer->is_doubted || has_gone_back(peer, known));
    if (peer->is_doubted)
        peer->said.state.flags &= ~(uint64_t)(NODE_IS_TRUSTED | NODE_MAY_VOTE);
    else if (is_known)
        note_progress(lease, peer, known);

    if (!more->doubts || peer->said.to != lease->origin || lease->disk_use != DISK_RELIED_ON) return;
    lease_become_follower(lease);
    lease_lose_all(lease);
    lease->status.has_old_disk = true;
}

/* ---- the record ---- */

void lease_update_record(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    struct lease_record *record = &status->record;
    if (status->is_current && lease->now_us >= lease->ready_us) lease->disk_use = DISK_DONE;
    if (lease->disk_use == DISK_UNUSED) {
        DCHECK(lease->standing == STANDING_LOST); /* invariant 3: what others count on is in the record */
        return;
    }
    const bool is_trusted = status->group && lease->standing != STANDING_LOST;
    const uint64_t group = status->group ? status->group : record->group;
    const uint64_t voters = lease->facts.log.group == group ? lease->facts.log.voters : record->voters;
    if (group == record->group && voters == record->voters && is_trusted == record->is_trusted &&
        (!is_trusted || (lease->promised == record->promised && lease->followed == record->followed)))
        return;
    if (group != record->group) memset(record->peers, 0, sizeof record->peers);
    record->group = group;
    record->voters = voters;
    record->promised = lease->promised;
    record->followed = lease->followed;
    record->is_trusted = is_trusted;
    status->record_version++;
}
