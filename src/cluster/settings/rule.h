/* The rule for edited files, for users, directives, the factor and the home patterns:
 *
 *     What has changed in a node's files since that node last read them counts as a command given at the new
 *     reading, unless the cluster has had that value in between.
 *
 *          since_ms                                     read_ms
 *     ────────┼────────────────────────────────────────────┼────────────────────────▶
 *       the files say `was`      did the cluster     the files say `now`     a later command wins
 *                                have `now`?
 *
 * A node may not have heard of all that the cluster has had. So an edit is decided again whenever the node
 * learns something, and is *final* only once it has heard from all members.
 *
 *  E1 Until then, it writes the smallest time and counts that beat what it knows. So it loses to each change
 *     that it has not heard of, and an outdated file undoes none.
 *  E2 Deciding again with the same knowledge changes nothing.
 *  E3 Of two edits that are not final, only the later one writes its value again.
 *  E4 A password that the edit has not added never becomes valid by it.
 *  E5 If it turns out to repeat a change that its node had missed, it puts back what was newer than that,
 *     unless another edit has replaced that too.
 *  E6 Of two edits that give a user different passwords, the later one holds, in whichever order they are
 *     decided. Of two in the same millisecond, all nodes choose the same.
 *  E7 The same edit of a user on several nodes counts once, with the time of its first reading. Any of them
 *     applies it, as the first may not have done so yet, unless the user has changed since.
 *  E8 A final edit is decided again if its node hears of an earlier change after all. That comes from a node
 *     that it did not know as a member, as after a restore, or when two clusters merge.
 *
 * A revocation cannot lose as in E1, so edits.c keeps a user's edit on its node while that hears no peer.
 *
 * Pure. Tests: test/unit/cluster/settings_rule_test.c. */
#ifndef WEFT_CLUSTER_SETTINGS_RULE_H
#define WEFT_CLUSTER_SETTINGS_RULE_H

#include "cluster/settings/history.h"

struct edit {
    struct setting was, now;
    struct slice was_text, now_text; /* all of each: an edit notes the second as FACT_PROPOSED */
    struct setting displaced; /* the value that an edit has last replaced, with the time that it wrote */
    uint64_t since_ms, read_ms;
    unsigned node;
    bool is_final;
    /* A user's password is that of `requirepass`, which can name only one of several. */
    bool is_requirepass;
    bool ignores_channels; /* of a user's rules, as acl-pubsub-default has changed too */
};

/* Has the cluster not had this value or credential since the earlier reading, except by this edit? */
bool edit_is_news(const struct edit *edit, const struct setting *history, struct slice text,
                  bool is_in_force);
/* For a value that is news: the time with which it replaces that of `entry`. 0: the entry stays. */
uint64_t edit_choose_time_ms(const struct edit *edit, const struct setting *entry,
                             const struct setting *history);
/* For a value that is no news: is `displaced` to replace that of `entry` again? */
bool edit_is_taken_back(const struct edit *edit, const struct setting *entry, const struct setting *history);
/* Has it proposed passwords that, as it now turns out, others had given before? */
bool edit_is_repetition(const struct edit *edit, const struct setting *history);
/* Has another node read something else of this user later? That may not be in the entry yet (E6). */
bool edit_has_rival(const struct edit *edit, const struct setting *history);
/* The edit to apply to the user: this one, or the same as another node has read it before (E7). */
struct edit edit_choose_reading(const struct edit *edit, const struct setting *entry,
                                const struct setting *history);
/* Appends the user's next entry to `out`, or nothing if it stays. `entry` is the cluster's, or else `was`.
 * False: the result lacks some of the edit. */
bool edit_apply_to_user(const struct edit *edit, const struct setting *entry, const struct setting *history,
                        struct buffer *out);

#endif
