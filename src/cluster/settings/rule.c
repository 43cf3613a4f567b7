/* See rule.h. */
#include "cluster/settings/rule.h"

#include "base/check.h"
#include "base/mutant.h"

/* Has a command or an earlier edit given it since? Of the nodes that read one edit, the first answers for
 * it. */
static bool is_given_by_others(const struct edit *edit, const uint64_t times_ms[FACT_KINDS])
{
    for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
        if (fact != FACT_PROPOSED + edit->node && times_ms[fact] > edit->since_ms &&
            times_ms[fact] < edit->read_ms)
            return true;
    return times_ms[FACT_GIVEN] > edit->since_ms;
}

/* A node that starts with the same edit before it has heard of this node's ends the old value a second
 * time. */
static bool has_ended_since(const struct edit *edit, const struct setting *history, uint64_t ended_ms)
{
    uint64_t times_ms[FACT_KINDS];
    if (ended_ms <= edit->since_ms) return false;
    history_find(history, edit->was_text, times_ms);
    for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
        if (times_ms[fact] == ended_ms) return false;
    return true;
}

bool edit_is_news(const struct edit *edit, const struct setting *history, struct slice text, bool is_in_force)
{
    uint64_t times_ms[FACT_KINDS];
    CHECK(edit->node < ORIGIN_NODES && edit->since_ms < edit->read_ms);
    if (MUTANT(outdated_file_counts)) return true;
    history_find(history, text, times_ms);
    if (has_ended_since(edit, history, times_ms[FACT_ENDED]) || is_given_by_others(edit, times_ms))
        return false;
    return !is_in_force || times_ms[FACT_PROPOSED + edit->node] == edit->read_ms;
}

uint64_t edit_choose_time_ms(const struct edit *edit, const struct setting *entry,
                             const struct setting *history)
{
    if (entry->changed_ms >= edit->read_ms) return 0;
    if (MUTANT(edit_is_final_at_once)) return edit->read_ms;
    if (edit->is_final) return edit->read_ms;
    if (setting_exists(entry) && slice_equal(entry->value, edit->now.value)) return 0;   /* E2 */
    if (history_newest_ms(history, FACT_PROPOSED, FACT_KINDS) > edit->read_ms) return 0; /* E3 */
    return entry->changed_ms + 1;                                                        /* E1 */
}

/* For a text that this edit has put into force: when others had given it before. 0: they had not. */
static uint64_t find_repeated_ms(const struct edit *edit, const struct setting *history, struct slice text)
{
    uint64_t times_ms[FACT_KINDS];
    uint64_t first_ms = edit->read_ms;
    history_find(history, text, times_ms);
    if (times_ms[FACT_PROPOSED + edit->node] != edit->read_ms) return 0;
    for (unsigned fact = FACT_GIVEN; fact < FACT_KINDS; fact++)
        if (times_ms[fact] > edit->since_ms && times_ms[fact] < first_ms) first_ms = times_ms[fact];
    if (first_ms < edit->read_ms) return first_ms;
    /* After the loss of its disk a node may repeat its own edit, whose time it has then overwritten. */
    const uint64_t ended_ms = times_ms[FACT_ENDED];
    return ended_ms > edit->since_ms && ended_ms < edit->read_ms ? ended_ms - 1 : 0;
}

bool edit_is_taken_back(const struct edit *edit, const struct setting *entry, const struct setting *history)
{
    const uint64_t repeated_ms = find_repeated_ms(edit, history, edit->now.value);
    return repeated_ms && repeated_ms < entry->changed_ms &&
           entry->changed_ms == edit->displaced.changed_ms &&
           slice_equal(entry->value, edit->now.value); /* E5 */
}

/* ---- a user's credentials ---- */

struct user_edit {
    const struct edit *edit;
    const struct setting *entry, *history;
    uint64_t repetitions_ms[FACT_KINDS]; /* of HISTORY_REPETITION */
    uint64_t tie_winners;                /* nodes; see find_tie_winners() */
    bool creates;
    bool is_repeated;                             /* another node has read the same before */
    bool has_new_password, has_outdated_password; /* among those that it adds; `nopass` is one */
    uint64_t repeated_ms;                         /* of the last of those; see find_repeated_ms() */
};

static bool is_switch(struct slice credential)
{
    return slice_equal(credential, SLICE("on"));
}

/* Entries that 0.3.0 has stored have no history, but their counts have the time. */
static uint64_t find_ended_ms(const struct user_edit *user, struct slice text, uint64_t count)
{
    uint64_t times_ms[FACT_KINDS];
    history_find(user->history, text, times_ms);
    return times_ms[FACT_ENDED] > setting_removed_ms(count) ? times_ms[FACT_ENDED]
                                                            : setting_removed_ms(count);
}

/* The nodes that have read other passwords in the same millisecond, and count as later. The greatest password
 * that only one of two lines has decides, so nodes with the same line agree. */
static uint64_t find_tie_winners(const struct edit *edit, const struct setting *entry,
                                 const struct setting *history)
{
    uint64_t times_ms[FACT_KINDS];
    uint64_t winners = 0;
    for (struct credential_walk walk = setting_walk(entry, &edit->now); setting_walk_on(&walk);) {
        if (is_switch(walk.name)) continue;
        uint64_t readers = 0;
        history_find(history, walk.name, times_ms);
        for (unsigned node = 0; node < ORIGIN_NODES; node++)
            if (node != edit->node && times_ms[FACT_PROPOSED + node] == edit->read_ms)
                readers |= UINT64_C(1) << node;
        winners = walk.counts[1] ? winners & readers : winners | readers;
    }
    return winners;
}

/* Has a reading after the edit's proposed it, and is that no repetition of an earlier change? */
static bool is_proposed_later(const struct user_edit *user, const uint64_t times_ms[FACT_KINDS],
                              unsigned fact)
{
    const struct edit *edit = user->edit;
    const bool wins_tie = user->tie_winners >> (fact - FACT_PROPOSED) & 1;
    return times_ms[fact] + wins_tie > edit->read_ms && times_ms[fact] != user->repetitions_ms[fact] &&
           !is_given_by_others(edit, times_ms);
}

static bool is_added_later(const struct user_edit *user, struct slice credential)
{
    uint64_t times_ms[FACT_KINDS];
    history_find(user->history, credential, times_ms);
    for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
        if (is_proposed_later(user, times_ms, fact)) return true;
    return times_ms[FACT_GIVEN] > user->edit->read_ms;
}

static bool is_new_credential(const struct user_edit *user, struct slice credential, uint64_t count)
{
    return setting_removed_ms(count) <= user->edit->since_ms &&
           edit_is_news(user->edit, user->history, credential, setting_count_is_live(count));
}

/* The edit has still replaced the passwords before it, also those that its node hears of only now. */
static bool is_replaced_later(const struct user_edit *user, struct slice password)
{
    const struct edit *edit = user->edit;
    uint64_t times_ms[FACT_KINDS];
    history_find(user->history, password, times_ms);
    return times_ms[FACT_PROPOSED + edit->node] == edit->read_ms && times_ms[FACT_ENDED] >= edit->read_ms &&
           !is_given_by_others(edit, times_ms);
}

/* The walk is over the entry and `now`. */
static bool is_added(const struct edit *edit, const struct credential_walk *walk)
{
    return walk->counts[1] && !setting_count(&edit->was, walk->name);
}

static void judge_added_passwords(struct user_edit *user, const struct setting *entry)
{
    for (struct credential_walk walk = setting_walk(entry, &user->edit->now); setting_walk_on(&walk);) {
        if (is_switch(walk.name) || !is_added(user->edit, &walk)) continue;
        const bool is_new = is_new_credential(user, walk.name, walk.counts[0]);
        user->has_new_password |= is_new || is_replaced_later(user, walk.name);
        const uint64_t repeated_ms = find_repeated_ms(user->edit, user->history, walk.name);
        if (repeated_ms > user->repeated_ms) user->repeated_ms = repeated_ms;
        user->has_outdated_password |= !is_new && !setting_count_is_live(walk.counts[0]);
    }
}

/* For a credential that is valid, and that the files do not have now. */
static bool revokes(const struct user_edit *user, struct slice credential, uint64_t count)
{
    const struct edit *edit = user->edit;
    if (is_added_later(user, credential)) return false;
    if (!is_switch(credential)) {
        if (user->has_new_password) return true;
        /* The first would leave the user without a password. The second is the middle of a rotation. */
        if (user->has_outdated_password || edit->is_requirepass) return false;
    }
    return setting_count(&edit->was, credential) && !user->is_repeated &&
           !has_ended_since(edit, user->history, find_ended_ms(user, credential, count));
}

/* Has another node's edit brought a new password after that time? Then it has replaced all earlier ones. */
static bool is_rotated_after(const struct user_edit *user, uint64_t at_ms)
{
    const struct edit *edit = user->edit;
    uint64_t times_ms[FACT_KINDS];
    for (struct credential_walk walk = setting_walk(user->entry, &edit->now); setting_walk_on(&walk);) {
        if (is_switch(walk.name) || walk.counts[1]) continue;
        history_find(user->history, walk.name, times_ms);
        unsigned first = FACT_KINDS;
        for (unsigned fact = FACT_GIVEN; fact < FACT_KINDS; fact++)
            if (times_ms[fact] > edit->since_ms && (first == FACT_KINDS || times_ms[fact] < times_ms[first]))
                first = fact;
        if (first != FACT_KINDS && first != FACT_GIVEN && first != FACT_PROPOSED + edit->node &&
            times_ms[first] > at_ms && times_ms[first] != user->repetitions_ms[first])
            return true;
    }
    return false;
}

/* E5, for a password that this edit has revoked. Whoever has changed the user since has not seen it, and may
 * rely on that. */
static bool is_put_back(const struct user_edit *user, struct slice password)
{
    const uint64_t read_ms = user->edit->read_ms;
    uint64_t times_ms[FACT_KINDS];
    if (!user->repeated_ms || user->has_new_password || is_switch(password)) return false;
    history_find(user->history, password, times_ms);
    if (times_ms[FACT_ENDED] != read_ms ||
        history_newest_ms(user->history, FACT_ENDED, FACT_PROPOSED) > read_ms)
        return false;
    /* It has been put back before, so someone else has revoked it again (E2). */
    if (times_ms[FACT_PROPOSED + user->edit->node] == read_ms) return false;
    uint64_t given_ms = 0;
    for (unsigned fact = FACT_GIVEN; fact < FACT_KINDS; fact++)
        if (times_ms[fact] > given_ms) given_ms = times_ms[fact];
    return given_ms > user->repeated_ms && !is_rotated_after(user, given_ms);
}

bool edit_is_repetition(const struct edit *edit, const struct setting *history)
{
    struct user_edit user = {.edit = edit, .history = history};
    judge_added_passwords(&user, &edit->was);
    return user.repeated_ms && !user.has_new_password;
}

bool edit_has_rival(const struct edit *edit, const struct setting *history)
{
    const uint64_t newest_ms = history_newest_ms(history, FACT_PROPOSED, FACT_KINDS);
    uint64_t times_ms[FACT_KINDS];
    history_find(history, edit->now_text, times_ms);
    for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
        if (times_ms[fact] == newest_ms) return false;
    return newest_ms > edit->read_ms;
}

/* E6, for a password that the edit adds: has a later edit made another valid, and not had this one beside
 * it? */
static bool is_superseded(const struct user_edit *user, struct slice password)
{
    const struct edit *edit = user->edit;
    uint64_t own_ms[FACT_KINDS];
    uint64_t other_ms[FACT_KINDS];
    history_find(user->history, password, own_ms);
    if (own_ms[FACT_GIVEN] > edit->read_ms) return false;
    for (struct credential_walk walk = setting_walk(user->entry, &edit->now); setting_walk_on(&walk);) {
        if (is_switch(walk.name) || walk.counts[1]) continue;
        history_find(user->history, walk.name, other_ms);
        for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
            if (is_proposed_later(user, other_ms, fact) && other_ms[fact] > own_ms[fact]) return true;
    }
    return false;
}

/* Has the edit given up this password for a later reading that has turned out to be outdated? */
static bool is_wrongly_superseded(const struct user_edit *user, struct slice password)
{
    const struct edit *edit = user->edit;
    uint64_t times_ms[FACT_KINDS];
    history_find(user->history, password, times_ms);
    if (times_ms[FACT_ENDED] != edit->read_ms ||
        history_newest_ms(user->history, FACT_GIVEN, FACT_PROPOSED) > edit->read_ms)
        return false;
    bool has_outdated = false;
    for (struct credential_walk walk = setting_walk(user->entry, &edit->now); setting_walk_on(&walk);) {
        if (is_switch(walk.name) || walk.counts[1]) continue;
        history_find(user->history, walk.name, times_ms);
        for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++) {
            if (times_ms[fact] <= edit->read_ms) continue;
            if (is_proposed_later(user, times_ms, fact)) return false;
            has_outdated = true;
        }
    }
    return has_outdated;
}

static bool is_valid_afterwards(const struct user_edit *user, const struct credential_walk *walk)
{
    const bool is_valid = setting_count_is_live(walk->counts[0]);
    if (!walk->counts[1])
        return is_valid ? !revokes(user, walk->name, walk->counts[0]) : is_put_back(user, walk->name);
    if (!is_switch(walk->name) && is_added(user->edit, walk) && is_superseded(user, walk->name)) return false;
    if (is_valid || (user->creates && is_switch(walk->name))) return true;
    if (MUTANT(edit_restores_passwords)) return true;
    if (!is_added(user->edit, walk)) return false; /* E4 */
    return is_new_credential(user, walk->name, walk->counts[0]) ||
           (!is_switch(walk->name) && is_wrongly_superseded(user, walk->name));
}

/* False: a credential that the edit adds is not valid, or one that it removes is. */
static bool write_credentials(const struct user_edit *user, const struct setting *entry, struct buffer *out)
{
    bool has_all = true;
    for (struct credential_walk walk = setting_walk(entry, &user->edit->now); setting_walk_on(&walk);) {
        const bool is_valid = is_valid_afterwards(user, &walk);
        const uint64_t count = walk.counts[0] + (is_valid != setting_count_is_live(walk.counts[0])); /* E1 */
        if (count) setting_write_credential(out, walk.name, count);
        const bool is_removed = !walk.counts[1] && setting_count(&user->edit->was, walk.name);
        has_all &= is_valid ? !is_removed || user->edit->is_requirepass : !is_added(user->edit, &walk);
    }
    return has_all;
}

/* ---- a user's rules ---- */

static bool is_about_channels(struct slice word)
{
    while (word.len && word.ptr[0] == '(') word = (struct slice){word.ptr + 1, word.len - 1};
    return (word.len && word.ptr[0] == '&') || slice_equal(word, SLICE("resetchannels"));
}

/* Takes the next word that is not about channels from `rest`. It is empty after the last. */
static struct slice take_other_word(struct slice *rest)
{
    while (rest->len) {
        const char *space = memchr(rest->ptr, ' ', rest->len);
        const struct slice word = {rest->ptr, space ? (size_t)(space - rest->ptr) : rest->len};
        const size_t taken = word.len + (space != NULL);
        *rest = (struct slice){rest->ptr + taken, rest->len - taken};
        if (word.len && !is_about_channels(word)) return word;
    }
    return SLICE("");
}

static bool changes_rules(const struct edit *edit)
{
    struct slice was = edit->was.value;
    struct slice now = edit->now.value;
    if (!setting_exists(&edit->was)) return true;
    if (!edit->ignores_channels) return !slice_equal(was, now);
    for (;;) {
        const struct slice word = take_other_word(&was);
        if (!slice_equal(word, take_other_word(&now))) return true;
        if (!word.len) return false;
    }
}

/* False: the edit changes the rules, and others stay in force. */
static bool write_rules(const struct user_edit *user, const struct setting *entry, struct buffer *out)
{
    const struct edit *edit = user->edit;
    const bool is_in_force = slice_equal(entry->value, edit->now.value);
    const bool is_changed = changes_rules(edit);
    uint64_t at_ms = 0;
    if (!user->creates && edit_is_taken_back(edit, entry, user->history)) {
        setting_write_head(out, entry->life, entry->changed_ms + 1, edit->displaced.value);
        return false;
    }
    if (user->creates)
        at_ms = edit->is_final ? edit->read_ms : 1;
    else if (is_changed && edit_is_news(edit, user->history, edit->now.value, is_in_force))
        at_ms = edit_choose_time_ms(edit, entry, user->history);
    setting_write_head(out, entry->life + user->creates, at_ms ? at_ms : entry->changed_ms,
                       at_ms ? edit->now.value : entry->value);
    return at_ms || is_in_force || !is_changed;
}

/* ---- a user ---- */

bool edit_apply_to_user(const struct edit *edit, const struct setting *entry, const struct setting *history,
                        struct buffer *out)
{
    struct user_edit user = {
        .edit = edit, .entry = entry, .history = history, .creates = !setting_exists(entry)};
    uint64_t times_ms[FACT_KINDS];
    history_find(history, HISTORY_REPETITION, user.repetitions_ms);
    history_find(history, edit->now_text, times_ms);
    user.tie_winners = find_tie_winners(edit, entry, history);
    user.is_repeated = is_given_by_others(edit, times_ms);
    const uint64_t deleted_ms = find_ended_ms(&user, HISTORY_EXISTENCE, entry->life);
    const bool is_deleted_since = has_ended_since(edit, history, deleted_ms);
    if (!setting_exists(&edit->now)) {
        const bool deletes = setting_exists(entry) && !is_deleted_since && !user.is_repeated &&
                             !is_added_later(&user, HISTORY_EXISTENCE);
        if (deletes) setting_write_head(out, entry->life + 1, 0, SLICE("")); /* E1 */
        return deletes || !setting_exists(entry);
    }
    judge_added_passwords(&user, entry);
    if (user.creates && entry->life) {
        /* That is how CONFIG REWRITE hides the user of an included file. */
        if (!edit->now.credentials.len) return true;
        const bool is_new_line = !setting_exists(&edit->was) && !is_deleted_since && !user.is_repeated;
        if (deleted_ms > edit->read_ms || (!is_new_line && !user.has_new_password)) return false;
    }
    const bool has_rules = write_rules(&user, entry, out);
    return write_credentials(&user, entry, out) && has_rules;
}

/* Does the result lack some of the edit? It must also have nothing to take back (E5). */
static bool is_left_to_first(const struct edit *edit, const struct setting *entry,
                             const struct setting *history)
{
    struct buffer bytes = {0};
    struct setting next = *entry;
    const bool is_whole = edit_apply_to_user(edit, entry, history, &bytes);
    const bool is_read =
        !bytes.failed && (!buffer_len(&bytes) || setting_read(buffer_contents(&bytes), &next));
    const bool stays = is_read && setting_equal(entry, &next);
    buffer_free(&bytes);
    return !is_whole && (stays || !setting_exists(entry));
}

/* `readings_ms`: of one line. Has anything else happened to the user after this time? */
static bool has_changed_after(const struct setting *history, uint64_t at_ms,
                              const uint64_t readings_ms[FACT_KINDS])
{
    for (struct credential_walk walk = setting_walk(history, NULL); setting_walk_on(&walk);) {
        bool is_other = walk.counts[0] > at_ms;
        for (unsigned fact = FACT_PROPOSED; fact < FACT_KINDS; fact++)
            is_other &= walk.counts[0] != readings_ms[fact];
        if (is_other) return true;
    }
    return false;
}

struct edit edit_choose_reading(const struct edit *edit, const struct setting *entry,
                                const struct setting *history)
{
    struct edit first = *edit;
    uint64_t times_ms[FACT_KINDS];
    history_find(history, edit->now_text, times_ms);
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        const uint64_t read_ms = times_ms[FACT_PROPOSED + node];
        if (node == edit->node || read_ms <= edit->since_ms || read_ms >= first.read_ms) continue;
        first.node = node;
        first.read_ms = read_ms;
        first.is_final = false;
    }
    if (first.node == edit->node || has_changed_after(history, first.read_ms, times_ms)) return *edit;
    return is_left_to_first(edit, entry, history) ? first : *edit;
}
