/* See outline.h. */
#include "persist/archive/outline.h"

#include <stdlib.h>

#include "script/sources.h"

struct outline {
    struct log_replay replay; /* of no partition */
    struct home_survey home;
    struct script_sources libraries; /* the load record is read along with these */
    bool is_in_wal;
    char error[LOG_REASON_MAX];
};

struct outline *outline_create(void)
{
    struct outline *outline = calloc(1, sizeof *outline);
    if (!outline) return NULL;
    outline->replay.libraries = &outline->libraries;
    outline->replay.home.survey = &outline->home;
    return outline;
}

void outline_destroy(struct outline *outline)
{
    if (!outline) return;
    log_replay_free(&outline->replay);
    script_sources_free(&outline->libraries);
    free(outline);
}

const char *outline_play(struct outline *outline, bool is_snapshot, const uint8_t *blocks, size_t len)
{
    /* A snapshot numbers its blocks and records by itself. */
    if (!is_snapshot && !outline->is_in_wal) outline->replay.number = outline->home.sequence = 0;
    outline->is_in_wal = !is_snapshot;
    for (size_t at = 0; at < len;) {
        const int64_t bytes = log_replay(&outline->replay, blocks + at, len - at, outline->error);
        if (bytes <= 0) return bytes ? outline->error : "a block is incomplete";
        at += (size_t)bytes;
    }
    return NULL;
}

bool outline_add(struct outline_sum *sum, const struct outline *outline, bool is_removed)
{
    const struct load_record *load = &outline->replay.load;
    if (!sum->states) sum->load_number = load->number;
    if (is_removed && load->number < sum->load_number) return false;
    sum->is_mixed |= load->number != sum->load_number;
    sum->is_in_load |= load->phase == LOAD_BEGUN;
    if (outline->home.has_records &&
        (!sum->home.has_records || home_mark_is_before(&sum->home.mark, &outline->home.mark))) {
        sum->home = outline->home;
        if (!outline->is_in_wal) sum->home.sequence = 0;
        sum->home_state = sum->states;
        sum->is_home_in_load = outline->replay.home.load.phase == LOAD_BEGUN;
    }
    sum->states++;
    return true;
}
