/* A far peer that has fallen out of the backlog cannot apply further changes to the partitions that it has
 * missed, and its repair will bring those changes too. So that they do not cross the line twice, its frames
 * leave such a partition out until the peer begins to repair it, from whichever source.
 *
 *     LINK_REPAIRING   a bitmap of the partitions whose exchanges have begun since the last such message
 *
 * A causal node refreshes its exchanges until all are staged, so it names the partitions only then. It holds
 * a frame that lacks changes until a report has passed it (causal/frames.c).
 *
 * Tests: sim/scenarios/mutants/overflow_crosses_once.txt, causal_overflow_crosses_once.txt. */
#include "cluster/internal.h"

#include "base/mutant.h"

static bool is_concerned(const struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    return link->state == LINK_OPEN && t->distances.far & node_id_bit(link->log->node);
}

void withheld_begin(const struct cluster_link *link, struct link_follow *follow)
{
    const struct replog *log = follow->log;
    if (!is_concerned(link) || !log->has_overflowed || follow->position <= follow->complete ||
        MUTANT(overflow_crosses_twice))
        return;
    follow->withheld = bitmap_or(follow->withheld, log->overflowed);
    for (size_t i = 0; i < log->count && replog_at(log, i)->position <= follow->position; i++)
        follow->withheld = bitmap_or(follow->withheld, frame_partitions(replog_at(log, i)));
    follow->withheld_after = follow->position;
}

struct bitmap256 withheld_partitions(const struct cluster_link *link, struct link_follow *follow)
{
    if (follow->log->acked[link->log->node] >= follow->withheld_after)
        follow->withheld = (struct bitmap256){0};
    return follow->withheld;
}

void withheld_note_repair(struct cluster_thread *t, struct bitmap256 partitions)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (is_concerned(link)) link->untold_repairs = bitmap_or(link->untold_repairs, partitions);
}

static void tell_repairs(struct cluster_link *link)
{
    if (bitmap_is_empty(&link->untold_repairs)) return;
    const size_t begun = link_message_begin(&link->out, LINK_REPAIRING);
    buffer_append(&link->out, &link->untold_repairs, sizeof link->untold_repairs);
    link_message_end(&link->out, begun);
    link->untold_repairs = (struct bitmap256){0};
}

static void take_repairs(struct cluster_link *link, struct reader *reader)
{
    struct bitmap256 repaired;
    const struct slice bytes = read_rest(reader);
    reader_require(reader, bytes.len == sizeof repaired);
    if (reader->failed) return;
    memcpy(&repaired, bytes.ptr, sizeof repaired);
    for (unsigned i = 0; i < link->follow_count; i++)
        link->follows[i].withheld = bitmap_without(link->follows[i].withheld, repaired);
}

const struct cluster_protocol withheld_protocol = {.messages = {{LINK_REPAIRING, .read = take_repairs}},
                                                   .fill = tell_repairs};
