/* Without concurrent writes a cluster is one server. Members take turns at random commands, and must reply
 * and show what a node alone does, however they compact and restart in between. Streams are left out, because
 * members choose other IDs and trim exactly. Filters have one writer, because each has its own layers. */
#include "crdt_show.h"

#define MEMBERS 2

static struct line line;

/* Its store is not told of peers, so its replicated state stays empty. */
static struct node *start_alone(void)
{
    struct node *node = world_start_node(MEMBERS, false, START_MS);
    node->store->env.peers = NULL;
    node->store->env.record_sink = NULL;
    return node;
}

/* A member stores a score of -0 as 0. */
static void drop_signs_of_zeros(struct buffer *text)
{
    for (char *at = (char *)text_of(text); (at = strstr(at, ":-0")); at++)
        if (at[3] == ' ' || at[3] == ')') memmove(at + 1, at + 2, (size_t)(text->at-- - at - 1));
}

static void expect_same_keys(struct node *member, struct node *alone)
{
    struct buffer names = {0}, texts[2] = {0};
    size_t count = list_keys(member, alone, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        buffer_clear(&texts[0]);
        buffer_clear(&texts[1]);
        show_key(member, name->db, name->bytes, SHOW_ALL, &texts[0]);
        show_key(alone, name->db, name->bytes, SHOW_ALL, &texts[1]);
        drop_signs_of_zeros(&texts[1]);
        expect(strcmp(text_of(&texts[0]), text_of(&texts[1])) == 0, "%c shows %s as %s, a node alone as %s",
               member->name, name->bytes, text_of(&texts[0]), text_of(&texts[1]));
    }
    buffer_free(&names);
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
}

static bool may_write_filter(void)
{
    static const char *const names[] = {"BF.ADD",   "BF.MADD", "BF.INSERT", "RENAME",
                                        "RENAMENX", "COPY",    "MOVE"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (word_is(line.argv[0], names[i])) return true;
    return false;
}

static void run_on_both(struct node *member, struct node *alone, const struct generator *generator)
{
    do random_line(generator, &line, true);
    while (word_is(line.argv[0], "SPOP")); /* each node draws other members */
    if (generator->documents && may_write_filter()) member = &world.nodes[0];
    run_noted(member, &line, line_text(&line));
    run_line(alone, &line);
    const struct reply *mine = &member->store->reply, *due = &alone->store->reply;
    if (memmem(due->begin, reply_len(due), "\n-0\r", 4)) return;
    expect(
        slice_equal((struct slice){mine->begin, reply_len(mine)}, (struct slice){due->begin, reply_len(due)}),
        "a node alone replies %.*s", (int)reply_len(due), due->begin);
}

/* As in Redis, HSET, HDEL and EXISTS count an expired field until it is freed, which takes a member a round
 * of reports. Expired keys need none. */
static bool frees_fields(struct node *alone, int64_t now_ms)
{
    uint64_t before = alone->store->env.stats.expired_fields;
    advance_clock(alone, now_ms);
    while (partition_expire(alone->partition, 100)) continue;
    return alone->store->env.stats.expired_fields > before;
}

/* Only a node alone deletes a document with its last member. */
static void delete_if_emptied(struct node *member)
{
    if (!word_is(line.argv[0], "JSON.DEL") || answer.is_error || word_is(answer.words[0], "0")) return;
    line.argc = 2;
    line.argv[0] = SLICE("JSON.GET");
    run_line(member, &line);
    line.argv[0] = SLICE("DEL");
    if (word_is(answer.words[0], "{}")) run_noted(member, &line, line_text(&line));
}

static void take_turns(uint64_t seed)
{
    world_begin("members take turns", seed, MEMBERS, 0);
    struct node *alone = start_alone();
    struct generator generator = {.prng = &world.prng,
                                  .keys = 1,
                                  .many = draw(6) ? 8 : 200,
                                  .value_max = 200,
                                  .documents = seed >= DOCUMENT_SEEDS};
    for (int step = 0; step < 150; step++) {
        struct node *member = &world.nodes[draw(MEMBERS)];
        align_clocks((int64_t[]){0, 0, 10, 150}[draw(4)]);
        if (draw(12) == 0) rest(1);
        if (draw(60) == 0) restart(member, NULL);
        while (frees_fields(alone, now_of(member))) rest(2);
        generator.now_ms = now_of(member);
        run_on_both(member, alone, &generator);
        delete_if_emptied(member);
        deliver_all();
        expect_same_keys(&world.nodes[draw(MEMBERS)], alone);
    }
    world_end();
}

static void test_members_that_take_turns_answer_as_a_node_alone(void **state)
{
    play_seeds_of_all_types(take_turns, 60);
}

int main(void)
{
    const struct CMUnitTest tests[] = {world_test(test_members_that_take_turns_answer_as_a_node_alone)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
