/* One membership state machine, event by event: its bounds, and input that a correct peer never sends. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "cluster/membership/membership.h"

#define SELF 0x101

static struct membership *m;
static struct membership_effects effects;
static int64_t now_ms;

static void step(struct membership_event event)
{
    event.now_ms = now_ms;
    effects = membership_step(m, &event);
}
#define STEP(...) step((struct membership_event){__VA_ARGS__})

static unsigned count(enum membership_effect_kind kind)
{
    unsigned found = 0;
    for (unsigned i = 0; i < effects.count; i++) found += effects.list[i].kind == kind;
    return found;
}

static const struct membership_effect *only(enum membership_effect_kind kind)
{
    const struct membership_effect *effect = effects.list;
    assert_int_equal(count(kind), 1);
    while (effect->kind != kind) effect++;
    return effect;
}

static uint64_t greet(uint64_t origin, uint64_t their_link)
{
    STEP(.kind = ON_ACCEPTED);
    uint64_t link = only(DO_ADMIT)->link;
    STEP(.kind = ON_HELLO, .link = link, .hello = {origin, their_link, 0, 16});
    return link;
}

static void gossip(uint64_t link, enum membership_state state)
{
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    size_t len = member_table_encode(&membership_status(m)->table, bytes);
    STEP(.kind = ON_GOSSIP, .link = link, .state = state, .table = {(const char *)bytes, len});
}

static int set_up(void **state)
{
    m = membership_create(&(struct membership_options){.origin = SELF, .cluster_id = 1, .databases = 16});
    STEP(.kind = ON_LOADED);
    return count(DO_SERVE) != 1;
}

static int tear_down(void **state)
{
    membership_destroy(m);
    return 0;
}

static void connections_that_never_greet_are_bounded_and_time_out(void **state)
{
    unsigned admitted = 0, closed = 0;
    for (int i = 0; i < 100; i++) {
        STEP(.kind = ON_ACCEPTED);
        admitted += count(DO_ADMIT);
    }
    for (int i = 0; i < 10; i++) {
        assert_int_equal(closed, 0);
        now_ms += 1000;
        STEP(.kind = ON_TICK);
        closed += count(DO_CLOSE);
    }
    assert_int_equal(admitted, 64);
    assert_int_equal(closed, 64);
}

static void links_are_bounded_and_may_all_end_in_one_step(void **state)
{
    for (unsigned i = 0; i < 256; i++) greet(origin_id((i + 9) * ORIGIN_NODES, 2 + i % 62), 1);
    STEP(.kind = ON_ACCEPTED);
    assert_int_equal(count(DO_ADMIT), 0);
    for (int s = 0; s < 10 && !count(DO_CLOSE); s++) { /* all fall silent */
        now_ms += 1000;
        STEP(.kind = ON_TICK);
    }
    assert_int_equal(count(DO_CLOSE), 256);
}

static void too_many_ended_origins_are_repaired_instead(void **state)
{
    uint64_t link = greet(0x202, 1);
    unsigned follows = 0;
    gossip(link, MEMBERSHIP_SERVING);
    STEP(.kind = ON_REPAIR_DONE, .link = only(DO_REPAIR)->link);
    now_ms += 500;
    for (unsigned i = 0; i < 4000 && !count(DO_REPAIR); i++) {
        STEP(.kind = ON_LACKS, .link = link, .origin = origin_id(i * ORIGIN_NODES, 3));
        follows += count(DO_FOLLOW);
    }
    assert_int_equal(follows, 128);
    assert_int_equal(only(DO_REPAIR)->link, link);
}

static void pending_meets_are_bounded(void **state)
{
    for (uint16_t port = 1; port <= 8; port++) {
        STEP(.kind = ON_MEET, .address = &(struct member_address){port, 0, "peer"});
        assert_int_equal(only(DO_DIAL)->address->port, port);
        STEP(.kind = ON_MEET, .address = &(struct member_address){port, 0, "peer"});
        assert_int_equal(effects.count, 0);
    }
    STEP(.kind = ON_MEET, .address = &(struct member_address){9, 0, "peer"});
    assert_int_equal(only(DO_REPORT)->cause, CAUSE_TOO_MANY_MEETS);
}

static void invalid_addresses_are_reported(void **state)
{
    STEP(.kind = ON_MEET, .address = &(struct member_address){1, 0, ""});
    assert_int_equal(only(DO_REPORT)->cause, CAUSE_BAD_HOST);
    STEP(.kind = ON_ANNOUNCE, .address = &(struct member_address){1, 2, "a\r\nb"});
    assert_int_equal(only(DO_REPORT)->cause, CAUSE_BAD_HOST);
    STEP(.kind = ON_ANNOUNCE, .address = &(struct member_address){1, 2, "fe80::1%eth0"});
    assert_int_equal(count(DO_SAVE), 1);
    assert_string_equal(membership_status(m)->table.entries[1].address.host, "fe80::1%eth0");
}

static void assert_closed_as_malformed(uint64_t link)
{
    assert_int_equal(only(DO_CLOSE)->link, link);
    assert_int_equal(only(DO_REPORT)->cause, CAUSE_MALFORMED);
}

static void invalid_messages_close_the_link(void **state)
{
    assert_closed_as_malformed(greet(0x200, 1));
    uint64_t link = greet(0x202, 1);
    STEP(.kind = ON_GOSSIP, .link = link, .state = MEMBERSHIP_SERVING, .table = SLICE("no table"));
    assert_closed_as_malformed(link);
    link = greet(0x202, 2);
    gossip(link, MEMBERSHIP_LOADING);
    assert_closed_as_malformed(link);
    link = greet(0x202, 3);
    STEP(.kind = ON_HELLO, .link = link, .hello = {0x202, 3, 0, 16});
    assert_closed_as_malformed(link);
}

static void late_events_of_a_closed_link_do_not_touch_its_successor(void **state)
{
    uint64_t old = greet(0x202, 1);
    STEP(.kind = ON_CLOSED, .link = old);
    uint64_t link = greet(0x202, 2);
    STEP(.kind = ON_CLOSED, .link = old);
    assert_int_equal(effects.count, 0);
    assert_int_equal(membership_route(m, 0x202), link);
}

static void the_older_dial_stays_whichever_greets_first(void **state)
{
    uint64_t newer = greet(0x202, 8), older = greet(0x202, 7);
    assert_int_equal(only(DO_CLOSE)->link, newer);
    uint64_t newest = greet(0x202, 9);
    assert_int_equal(only(DO_CLOSE)->link, newest);
    assert_int_equal(membership_route(m, 0x202), older);
}

static void a_busy_link_and_a_long_repair_stay(void **state)
{
    uint64_t link = greet(0x202, 1);
    gossip(link, MEMBERSHIP_SERVING);
    assert_int_equal(count(DO_REPAIR), 1);
    for (int second = 0; second < 100; second++) {
        now_ms += 1000;
        STEP(.kind = second % 2 ? ON_HEARD : ON_REPAIR_PROGRESS, .link = link);
        assert_int_equal(count(DO_CLOSE) + count(DO_CANCEL_REPAIR), 0);
    }
}

static void a_route_that_advances_is_left_alone(void **state)
{
    uint64_t relay = greet(0x202, 1), other = greet(0x303, 1);
    STEP(.kind = ON_LACKS, .link = relay, .origin = 0x404);
    for (uint64_t position = 1; position < 8; position++) {
        now_ms += 500;
        STEP(.kind = ON_LACKS, .link = other, .origin = 0x404, .position = position);
        assert_int_equal(membership_route(m, 0x404), relay);
    }
}

static void gossip_entry(uint64_t link, struct member_entry entry)
{
    struct member_table table = {0};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    table.entries[origin_node(entry.origin)] = entry;
    size_t len = member_table_encode(&table, bytes);
    STEP(.kind = ON_GOSSIP, .link = link, .state = MEMBERSHIP_SERVING, .table = {(const char *)bytes, len});
}

static void a_new_entry_ends_the_back_off(void **state)
{
    uint64_t link = greet(0x202, 1);
    gossip_entry(link,
                 (struct member_entry){1, 0x303, 0, 0, {3, 0, "old"}, 0, "", {0}, 0, 0, false, 0, "", 0});
    for (int dials = 0; dials < 6; dials++) {
        STEP(.kind = ON_CLOSED, .link = only(DO_DIAL)->link);
        while (dials < 5 && !count(DO_DIAL)) {
            now_ms += MEMBERSHIP_TICK_MS;
            STEP(.kind = ON_HEARD, .link = link);
        }
    }
    now_ms += MEMBERSHIP_TICK_MS;
    gossip_entry(link,
                 (struct member_entry){2, 0x403, 0x303, 0, {3, 0, "new"}, 0, "", {0}, 0, 0, false, 0, "", 0});
    assert_string_equal(only(DO_DIAL)->address->host, "new");
}

/* The cluster's factor was set to 3. `earlier` was configured at this node's last start; -1: it is new. */
static bool is_edit_after_start(int earlier, uint8_t configured)
{
    struct member_table table = {.factor_version = 5, .factor = 3};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    if (earlier >= 0)
        table.entries[1] = (struct member_entry){
            .version = MEMBER_VERSION_NOTES + 9, .origin = SELF + ORIGIN_NODES, .factor = (uint8_t)earlier};
    const struct slice encoded = {(const char *)bytes, member_table_encode(&table, bytes)};
    membership_destroy(m);
    m = membership_create(
        &(struct membership_options){.origin = SELF, .cluster_id = 1, .databases = 16, .factor = configured});
    STEP(.kind = ON_LOADED);
    assert_int_equal(membership_status(m)->table.factor, configured);
    const uint64_t link = greet(0x202, 1);
    STEP(.kind = ON_GOSSIP, .link = link, .state = MEMBERSHIP_SERVING, .table = encoded);
    assert_int_equal(membership_status(m)->table.factor, 3);
    return membership_status(m)->is_factor_edited;
}

/* The stored table has the factor 3, and says that the node was last started with 2. Now it has 1. */
static bool is_edit_after_restart(uint64_t version, enum config_author author)
{
    struct member_table table = {.factor_version = 5, .factor = 3};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    table.entries[1] = (struct member_entry){.version = version, .origin = SELF + ORIGIN_NODES, .factor = 2};
    membership_destroy(m);
    m = membership_create(&(struct membership_options){
        .origin = SELF, .cluster_id = 1, .databases = 16, .factor = 1, .factor_author = author});
    STEP(.kind = ON_LOADED, .table = {(const char *)bytes, member_table_encode(&table, bytes)});
    assert_int_equal(membership_status(m)->table.factor, 3);
    return membership_status(m)->is_factor_edited;
}

static void a_rewritten_factor_is_no_edit(void **state)
{
    assert_false(is_edit_after_restart(MEMBER_VERSION_NOTES, CONFIG_BY_REWRITE));
    assert_true(is_edit_after_restart(MEMBER_VERSION_NOTES, CONFIG_BY_FILE));
    assert_true(is_edit_after_restart(9, CONFIG_BY_OPERATOR));
    assert_false(is_edit_after_restart(9, CONFIG_BY_FILE)); /* after release 0.2.0 */
}

static void an_edited_factor_is_reported_and_not_applied(void **state)
{
    assert_false(is_edit_after_start(-1, 0));
    assert_false(is_edit_after_start(-1, 2));
    assert_false(is_edit_after_start(2, 2));
    assert_true(is_edit_after_start(2, 1));
    assert_true(is_edit_after_start(2, 0));
}

/* A later version, which speaks the third protocol after the oldest and has a rule of the second. */
static void start_later_version(unsigned seed_count)
{
    static const struct member_address seed = {.port = 7, .host = "seed"};
    membership_destroy(m);
    m = membership_create(&(struct membership_options){.origin = SELF,
                                                       .cluster_id = 1,
                                                       .databases = 16,
                                                       .seeds = &seed,
                                                       .seed_count = seed_count,
                                                       .protocol = PROTOCOL_OLDEST + 3,
                                                       .newest_rule = PROTOCOL_OLDEST + 2});
    STEP(.kind = ON_LOADED);
    assert_int_equal(membership_status(m)->state, MEMBERSHIP_SERVING);
}

static unsigned rules_after(uint64_t link, unsigned node, uint8_t protocol)
{
    const uint64_t version = membership_status(m)->table.entries[node].version + 1;
    gossip_entry(link,
                 (struct member_entry){.version = version, .origin = 0x200 + node, .protocol = protocol});
    return member_table_rules(&membership_status(m)->table);
}

static void a_new_rule_starts_when_all_members_have_it_and_stays(void **state)
{
    start_later_version(0);
    STEP(.kind = ON_TICK);
    assert_int_equal(member_table_rules(&membership_status(m)->table), PROTOCOL_OLDEST); /* alone */
    const uint64_t link = greet(0x202, 1);
    assert_int_equal(rules_after(link, 3, 0), PROTOCOL_OLDEST); /* of an unknown version, and not linked */
    assert_int_equal(rules_after(link, 4, PROTOCOL_OLDEST + 1), PROTOCOL_OLDEST);
    assert_int_equal(rules_after(link, 2, PROTOCOL_OLDEST + 3), PROTOCOL_OLDEST);
    assert_int_equal(rules_after(link, 3, PROTOCOL_OLDEST + 3), PROTOCOL_OLDEST + 1);
    assert_int_equal(count(DO_SAVE), 1);
    STEP(.kind = ON_FORGET, .node = 4);
    assert_int_equal(member_table_rules(&membership_status(m)->table), PROTOCOL_OLDEST + 2);
    assert_int_equal(member_table_protocol(&membership_status(m)->table), PROTOCOL_OLDEST + 3);
    assert_int_equal(rules_after(link, 3, 0), PROTOCOL_OLDEST + 2);
}

static void a_deferred_rule_is_usable_but_required_only_after_its_first_use(void **state)
{
    struct member_table table = {0};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    table.entries[2] = (struct member_entry){.version = 1, .origin = 0x202, .protocol = PROTOCOL_OLDEST + 3};
    const struct slice gossip = {(const char *)bytes, member_table_encode(&table, bytes)};
    start_later_version(0);
    const uint64_t link = greet(0x202, 1);
    STEP(.kind = ON_GOSSIP, .link = link, .state = MEMBERSHIP_SERVING, .table = gossip, .defers_rules = true);
    assert_int_equal(membership_status(m)->usable_rules, PROTOCOL_OLDEST + 2);
    assert_int_equal(member_table_rules(&membership_status(m)->table), PROTOCOL_OLDEST);
    STEP(.kind = ON_TICK);
    assert_int_equal(member_table_rules(&membership_status(m)->table), PROTOCOL_OLDEST + 2);
}

static void a_new_rule_waits_for_a_seed_that_may_be_older(void **state)
{
    start_later_version(1);
    assert_int_equal(rules_after(greet(0x202, 1), 2, PROTOCOL_OLDEST + 3), PROTOCOL_OLDEST);
    assert_int_equal(member_table_protocol(&membership_status(m)->table), PROTOCOL_OLDEST + 3);
}

/* Lets time pass on a node whose data names node 3. */
static void wait_for_writer(int seconds)
{
    for (int i = 0; i < seconds; i++) {
        now_ms += 1000;
        STEP(.kind = ON_TICK, .writers = 1 << 3);
    }
}

static void a_writer_is_awaited_until_it_is_forgotten(void **state)
{
    wait_for_writer(1000);
    assert_int_equal(membership_status(m)->members, 1 << 1 | 1 << 3);
    STEP(.kind = ON_FORGET, .node = 3, .writers = 1 << 3);
    wait_for_writer(1);
    assert_int_equal(membership_status(m)->members, 1 << 1);
}

static void the_archive_says_which_members_are_awaited(void **state)
{
    membership_destroy(m);
    m = membership_create(&(struct membership_options){.origin = SELF, .cluster_id = 1, .databases = 16});
    STEP(.kind = ON_LOADED, .archived_members = 1 << 1 | 1 << 2, .archived_forgotten = 1 << 3);
    wait_for_writer(1000);
    assert_int_equal(membership_status(m)->members, 1 << 1 | 1 << 2);
    assert_int_equal(membership_status(m)->forgotten, 1 << 3);

    /* Node 3 has come back after the archive's last state. */
    struct member_table table = membership_status(m)->table, returned = {};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    returned.entries[3] = (struct member_entry){.version = 1, .origin = 0x303};
    member_table_join(&table, (struct slice){(const char *)bytes, member_table_encode(&returned, bytes)});
    assert_int_equal(member_table_nodes(&table), 1 << 1 | 1 << 3);
}

/* Starts with a saved table that names node 2, which refuses the first dial as a node of 0.2.0 does. */
static void start_beside_old_member(bool waits_for_data)
{
    struct member_table table = {0};
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    table.entries[2] = (struct member_entry){.version = 1, .origin = 0x202, .address = {7, 8, "old"}};
    membership_destroy(m);
    m = membership_create(&(struct membership_options){
        .origin = SELF, .cluster_id = 1, .databases = 16, .start_wait_ms = 3000});
    STEP(.kind = ON_LOADED, .table = {(const char *)bytes, member_table_encode(&table, bytes)},
         .waits_for_data = waits_for_data);
    STEP(.kind = ON_CLOSED, .link = only(DO_DIAL)->link, .cause = CAUSE_OLD_RELEASE);
    assert_int_equal(only(DO_REPORT)->cause, CAUSE_OLD_RELEASE);
    assert_int_equal(only(DO_REPORT)->node, 2);
}

/* Lets time pass, in which each dial ends with `cause`. True: the node serves. */
static bool serves_after(int64_t duration_ms, enum membership_cause cause)
{
    for (const int64_t end_ms = now_ms + duration_ms; now_ms < end_ms;) {
        now_ms += MEMBERSHIP_TICK_MS;
        STEP(.kind = ON_TICK);
        if (count(DO_DIAL)) STEP(.kind = ON_CLOSED, .link = only(DO_DIAL)->link, .cause = cause);
    }
    return membership_status(m)->state == MEMBERSHIP_SERVING;
}

static void the_start_wait_begins_when_the_last_old_member_stops(void **state)
{
    start_beside_old_member(false);
    assert_false(serves_after(60000, CAUSE_OLD_RELEASE));
    assert_false(serves_after(2900, CAUSE_NETWORK));
    assert_true(serves_after(2200, CAUSE_NETWORK));
}

static void peers_are_told_to_refuse_old_members_only_once_the_node_serves(void **state)
{
    start_beside_old_member(false);
    assert_false(serves_after(60000, CAUSE_OLD_RELEASE));
    assert_int_equal(membership_status(m)->table.rules, 0);
    assert_true(serves_after(6000, CAUSE_NETWORK));
    assert_int_equal(membership_status(m)->table.rules, PROTOCOL_OLDEST);
}

static void a_forgotten_old_member_is_not_awaited(void **state)
{
    start_beside_old_member(false);
    STEP(.kind = ON_FORGET, .node = 2);
    assert_true(serves_after(MEMBERSHIP_TICK_MS, CAUSE_OLD_RELEASE));
}

static void repair_from_serving(uint64_t origin)
{
    const uint64_t link = greet(origin, 1);
    gossip_entry(link, (struct member_entry){.version = 2, .origin = origin, .address = {7, 8, "new"}});
    assert_int_equal(only(DO_REPAIR)->link, link);
    STEP(.kind = ON_REPAIR_DONE, .link = link);
}

/* Node 3 runs the previous release, and links with both. */
static void a_relay_does_not_let_a_node_serve_beside_an_old_member(void **state)
{
    for (int waits_for_data = 0; waits_for_data <= 1; waits_for_data++) {
        start_beside_old_member(waits_for_data);
        repair_from_serving(0x203);
        assert_int_equal(membership_status(m)->state, MEMBERSHIP_JOINING);
    }
}

static void an_upgraded_member_that_dials_first_ends_the_wait(void **state)
{
    start_beside_old_member(false);
    repair_from_serving(0x302);
    assert_int_equal(membership_status(m)->state, MEMBERSHIP_SERVING);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void a_node_that_leaves_does_not_claim_its_entry_again(void **state)
{
    uint64_t link = greet(0x102, 1);
    STEP(.kind = ON_LEAVE);
    for (int second = 0; second < 3; second++, now_ms += 1000) gossip(link, MEMBERSHIP_SERVING);
    assert_int_equal(member_table_nodes(&membership_status(m)->table), 0);
}

static void only_a_repair_that_nothing_calls_for_is_anti_entropy(void **state)
{
    uint64_t link = greet(0x102, 1);
    gossip(link, MEMBERSHIP_SERVING);
    assert_false(only(DO_REPAIR)->is_anti_entropy); /* the first */
    STEP(.kind = ON_REPAIR_DONE, .link = link);
    now_ms += 1000;
    STEP(.kind = ON_CANNOT_RESUME, .link = link, .origin = 0x102);
    assert_false(only(DO_REPAIR)->is_anti_entropy);
    STEP(.kind = ON_REPAIR_DONE, .link = link);
    for (int second = 0; second < 10 && !count(DO_REPAIR); second++, now_ms += 1000)
        gossip(link, MEMBERSHIP_SERVING);
    assert_true(only(DO_REPAIR)->is_anti_entropy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(connections_that_never_greet_are_bounded_and_time_out),
        TEST(links_are_bounded_and_may_all_end_in_one_step),
        TEST(too_many_ended_origins_are_repaired_instead),
        TEST(pending_meets_are_bounded),
        TEST(invalid_addresses_are_reported),
        TEST(invalid_messages_close_the_link),
        TEST(late_events_of_a_closed_link_do_not_touch_its_successor),
        TEST(the_older_dial_stays_whichever_greets_first),
        TEST(a_busy_link_and_a_long_repair_stay),
        TEST(a_route_that_advances_is_left_alone),
        TEST(a_new_entry_ends_the_back_off),
        TEST(a_node_that_leaves_does_not_claim_its_entry_again),
        TEST(a_new_rule_starts_when_all_members_have_it_and_stays),
        TEST(a_deferred_rule_is_usable_but_required_only_after_its_first_use),
        TEST(a_new_rule_waits_for_a_seed_that_may_be_older),
        TEST(a_writer_is_awaited_until_it_is_forgotten),
        TEST(the_archive_says_which_members_are_awaited),
        TEST(the_start_wait_begins_when_the_last_old_member_stops),
        TEST(peers_are_told_to_refuse_old_members_only_once_the_node_serves),
        TEST(a_forgotten_old_member_is_not_awaited),
        TEST(a_relay_does_not_let_a_node_serve_beside_an_old_member),
        TEST(an_upgraded_member_that_dials_first_ends_the_wait),
        TEST(only_a_repair_that_nothing_calls_for_is_anti_entropy),
        TEST(an_edited_factor_is_reported_and_not_applied),
        TEST(a_rewritten_factor_is_no_edit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
