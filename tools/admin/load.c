/* Follows a load through its states. */
#include "tools/admin/load.h"

#include "tools/admin/run.h"

json_t *load_status(struct client *weft)
{
    POLL(polling) {
        const json_t *reply = TRY(weft, "LOAD", "STATUS");
        if (reply) return map_of_pairs(reply);
        if (client_got(weft, "ERR unknown command"))
            fail("%s has no LOAD command: this needs weft 0.5.0", weft->name);
        const bool is_denied =
            client_got(weft, "NOPERM") || client_got(weft, "NOAUTH") || client_got(weft, "WRONGPASS");
        if (is_denied || is_overdue(polling.began_ms)) fail("%s", client_error(weft));
        progress("%s", client_error(weft));
    }
}

static bool is_in(const json_t *load, const char *const *states)
{
    while (*states && !has(load, "state", *states)) states++;
    return *states;
}

bool load_is_staged(const json_t *load)
{
    return is_in(load, WORDS("staging", "verifying", "staged"));
}

bool load_is_running(const json_t *load)
{
    return is_in(load, WORDS("closing", "applying", "following", "ending"));
}

bool load_is_unfinished(const json_t *load)
{
    return load_is_staged(load) || load_is_running(load) || !has(load, "access", "all");
}

const char *load_describe(const json_t *load)
{
    const char *text = text_at(load, "state");
    if (number_at(load, "total_keys") && !load_is_staged(load))
        text = format("%s, %ld of %ld keys", text, number_at(load, "keys"), number_at(load, "total_keys"));
    else if (number_at(load, "bytes"))
        text = join(text, format_bytes(number_at(load, "bytes")));
    if (!has(load, "waits_for", "")) text = format("%s; waits for %s", text, text_at(load, "waits_for"));
    return has(load, "error", "") ? text : format("%s; %s", text, text_at(load, "error"));
}

json_t *load_call(struct client *weft, const char *const *words)
{
    fail_if_interrupted();
    POLL(polling) {
        json_t *reply = client_try(weft, words, NULL);
        if (reply) return reply;
        if (!client_got(weft, "TRYAGAIN") || is_overdue(polling.began_ms)) fail("%s", client_error(weft));
        progress("%s", client_error(weft));
    }
}

void load_check(const json_t *load, int64_t id)
{
    if (number_at(load, "id") != id || has(load, "state", "none"))
        fail("the load was aborted, replaced or lost with its node; check weft-admin status, and try again");
    if (has(load, "state", "failed"))
        fail("the load failed, and weft's data is unchanged: %s", text_at(load, "error"));
    if (has(load, "state", "interrupted"))
        fail("the load was interrupted (%s); weft stays closed until you run this again, or with --abort",
             text_at(load, "error"));
}

json_t *load_await(struct client *weft, int64_t id, const char *state)
{
    POLL(polling) {
        json_t *load = load_status(weft);
        load_check(load, id);
        if (has(load, "state", state)) return load;
        if (has(load, "state", "done")) fail("somebody else has completed the load");
        progress("%s", load_describe(load));
    }
}

void load_discard(struct client *weft, int64_t id)
{
    const json_t *load = map_of_pairs(TRY(weft, "LOAD", "STATUS"));
    if (number_at(load, "id") != id) return;
    if (load_is_staged(load)) TRY(weft, "LOAD", "ABORT");
    if (load_is_running(load))
        say("The load goes on in weft: see weft-admin status, or end it with --abort.");
}

void load_plan_abort(const json_t *load)
{
    if (!load_is_unfinished(load))
        say("No load is under way.");
    else if (load_is_staged(load) && has(load, "access", "all"))
        plan("Discard the staged snapshot. weft keeps its data.");
    else
        plan("Abort the load (%s). If it has begun to replace the data, weft is left EMPTY.",
             load_describe(load));
}

bool load_abort(struct client *weft, int64_t id)
{
    /* A snapshot that is staged over an interrupted load takes an ABORT of its own. */
    int64_t aborted = -1;
    bool is_emptying = false;
    POLL(polling) {
        const json_t *load = load_status(weft);
        if (!load_is_unfinished(load)) return !has(load, "state", "done") || number_at(load, "id") != id;
        if (!is_emptying && number_at(load, "id") != aborted && TRY(weft, "LOAD", "ABORT")) {
            aborted = number_at(load, "id");
            is_emptying = !load_is_staged(load) && !has(load, "state", "failed");
        }
        if (is_overdue(polling.began_ms))
            fail("the load is not aborted yet (%s)",
                 weft->was_refused ? client_error(weft) : load_describe(load));
        progress("aborting: %s", load_describe(load));
    }
}
