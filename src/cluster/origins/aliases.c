/* The two ends of a link tell each other their aliases (crdt/lattice/dot.h), before any message uses them. */
#include "cluster/internal.h"

/* ---- sending ---- */

void aliases_tell(struct cluster_link *link)
{
    const struct origins *origins = &link->thread->shared->crdt.origins;
    const uint32_t version = atomic_load(&origins->version);
    if (version == link->told_version) return;
    const size_t begun = link_message_begin(&link->out, LINK_ORIGINS);
    for (struct origin_entry entry = {0}; origins_next_changed(origins, link->told_version, &entry);) {
        write_alias(&link->out, entry.alias);
        write_byte(&link->out, entry.is_kept);
        write_word(&link->out, entry.id);
    }
    link_message_end(&link->out, begun);
    link->told_version = version;
}

/* ---- receiving ---- */

static bool make_room(struct stream_names *names, uint32_t alias)
{
    if (alias < names->count) return true;
    const uint32_t count = alias + alias / 2 + 1;
    struct stream_name *all = realloc(names->of, count * sizeof *all);
    if (!all) return false;
    memset(all + names->count, 0, (count - names->count) * sizeof *all);
    names->of = all;
    names->count = count;
    return true;
}

static void take_alias(struct cluster_link *link, struct reader *reader, uint32_t alias, bool is_kept)
{
    struct stream_names *names = &link->names;
    const uint64_t origin = read_word(reader);
    reader_require(reader, origin_node(origin) && alias && alias < ORIGINS_MAX);
    if (reader->failed) return;
    const uint16_t known = link->route->aliases[alias]; /* perhaps from an earlier link */
    if (known && alias < names->count && names->of[alias].origin) {
        reader_require(reader, is_kept && names->of[alias].origin == origin);
        return;
    }
    names->origins = &link->thread->shared->crdt.origins;
    const uint16_t own = is_kept ? origins_intern(names->origins, origin) : 0;
    if (is_kept && !own) replog_of_origin(link->thread, origin); /* complains */
    if ((is_kept && !own) || !make_room(names, alias)) {
        link_fail(link, CAUSE_NETWORK);
        read_rest(reader);
        return;
    }
    names->of[alias] = (struct stream_name){origin, own};
    reader_require(reader, !known || own == known);
    if (own && !known) link->route->aliases[alias] = own;
    if (alias > link->last_alias) link->last_alias = alias;
}

static void take_changed(struct cluster_link *link, struct reader *reader)
{
    while (reader_has_more(reader)) {
        const uint16_t alias = read_alias(reader);
        const uint8_t is_kept = read_byte(reader);
        reader_require(reader, is_kept <= 1);
        take_alias(link, reader, alias, is_kept);
    }
}

void aliases_release(struct cluster_thread *t, uint16_t alias)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        for (uint32_t i = 0; i < link->names.count; i++)
            if (link->names.of[i].alias == alias) link->names.of[i].alias = 0;
    origins_release(&t->shared->crdt.origins, alias);
}

static void free_names(struct cluster_link *link)
{
    free(link->names.of);
    link->names = (struct stream_names){0};
}

const struct cluster_protocol aliases_protocol = {.messages = {{LINK_ORIGINS, .read = take_changed}},
                                                  .carries_requests = true,
                                                  .link_closed = free_names,
                                                  .fill = aliases_tell};
