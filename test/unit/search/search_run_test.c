/* Runs of queries on a store without shards: after failed allocations, and beside writes. */
#include "search/run/replies.h"
#include "store/rdb/rdb_index.h"
#include "test/unit/store/store_say.h"

struct fixture {
    struct store_node *node;
    struct definition *index;
    struct index_tools tools;
    struct upkeep_flags flags;
    struct partition *partition; /* of the keys that begin with {p} */
};

static size_t split(const char *text, struct slice *words)
{
    size_t count = 0;
    for (; *text; text += *text == ' ') {
        words[count] = (struct slice){text, strcspn(text, " ")};
        text += words[count++].len;
    }
    return count;
}

static void set_up(struct fixture *self, const char *definition)
{
    struct slice words[16];
    struct buffer code = {0};
    index_definition_write(&code, words, split(definition, words));
    *self = (struct fixture){.node = node_new(1, false),
                             .index = definition_create((struct slice){code.begin, buffer_len(&code)})};
    buffer_free(&code);
    assert_true(self->index && definition_has_parts(self->index));
    self->partition = self->node->partitions[partition_of_key(SLICE("{p}"))];
    KEYSPACE_EACH(partition, self->node->partitions) assert_true(upkeep_attach(partition, &self->flags));
}

static void tear_down(struct fixture *self)
{
    node_free(self->node);
    definition_release(self->index);
    index_tools_free(&self->tools);
}

static struct upkeep_step whole_step(struct fixture *self)
{
    return (struct upkeep_step){&self->tools, INT64_MAX, true};
}

static struct run *begin(struct fixture *self, const char *arguments)
{
    struct slice words[16];
    struct run *run = run_create(self->index, VERB_SEARCH, words, split(arguments, words), 0);
    assert_int_not_equal(run->stage, RUN_FAILED);
    run_begin(run, self->node->partitions, &self->tools);
    return run;
}

/* Ends the run, and writes its reply to the node's. Returns the number of matches. */
static uint64_t finish(struct fixture *self, struct run *run)
{
    struct upkeep_step step = whole_step(self);
    bool covered[KEYSPACE_PARTITIONS_MAX];
    KEYSPACE_EACH(partition, self->node->partitions) {
        assert_int_equal(run_visit(run, partition, &step), UPKEEP_DONE);
        covered[partition->index] = true;
    }
    run_settle(run, self->node->partitions, covered);
    run_finish_some(run, &step.work);
    assert_int_equal(run->stage, RUN_DONE);
    reply_clear(&self->node->reply);
    assert_true(reply_search(run, self->node->partitions, &step, &self->node->reply));
    const uint64_t matches = run->totals.matches;
    run_destroy(run);
    return matches;
}

static uint64_t count(struct fixture *self, const char *arguments)
{
    return finish(self, begin(self, arguments));
}

static void a_failed_allocation_adds_no_work_and_loses_no_document(void **state)
{
    struct fixture self;
    struct index_part *part;
    set_up(&self, "FT.CREATE i SCHEMA g TAG");
    assert_int_equal(count(&self, "*"), 0);
    uint64_t failing = 1;
    for (;; failing++) {
        for (int i = 0; i < 3; i++) node_say(self.node, 0, "HSET {p}%d g all,tag%d", i, i);
        struct upkeep_step step = whole_step(&self);
        step.work--;
        slab_inject_failure(&self.partition->slab, failing, false);
        const enum upkeep_result result = upkeep_update(self.partition, self.index, &step, &part);
        slab_inject_failure(&self.partition->slab, 0, false);
        assert_true(step.work < INT64_MAX);
        assert_int_equal(count(&self, "@g:{all}"), 3);
        node_say(self.node, 0, "DEL {p}0 {p}1 {p}2");
        assert_true(upkeep_tidy(self.partition, &step));
        assert_int_equal(upkeep_find(self.partition, self.index)->memory.bytes, 0);
        if (result == UPKEEP_DONE) break;
        assert_int_equal(result, UPKEEP_NO_MEMORY);
    }
    assert_true(failing > 10);
    tear_down(&self);
}

static void a_failed_buffer_does_not_fail_the_next_query(void **state)
{
    struct fixture self;
    set_up(&self, "FT.CREATE i ON JSON SCHEMA $.n NUMERIC");
    node_say(self.node, 0, "JSON.SET k $ {\"n\":1}");
    assert_int_equal(count(&self, "*"), 1);
    self.tools.scratch[0].failed = true;
    assert_int_equal(count(&self, "*"), 1);
    tear_down(&self);
}

static struct run *begin_pruned(struct fixture *self, const char *arguments)
{
    struct run *run = begin(self, arguments);
    assert_true(run->visits[self->partition->index].pruned);
    return run;
}

static void a_pruned_partition_is_visited_once_it_changes(void **state)
{
    struct fixture self;
    set_up(&self, "FT.CREATE i SCHEMA g TAG");
    struct upkeep_step step = whole_step(&self);
    assert_int_equal(count(&self, "*"), 0);

    struct run *run = begin_pruned(&self, "@g:{marked}");
    node_say(self.node, 0, "HSET {p} g marked");
    assert_int_equal(finish(&self, run), 1);

    run = begin_pruned(&self, "@g:{indexed}");
    node_say(self.node, 0, "HSET {p} g indexed");
    assert_true(upkeep_tidy(self.partition, &step));
    assert_int_equal(finish(&self, run), 1);

    node_say(self.node, 1, "HSET {p} g swapped");
    run = begin_pruned(&self, "@g:{swapped}");
    node_say(self.node, 0, "SWAPDB 0 1");
    assert_int_equal(finish(&self, run), 1);
    tear_down(&self);
}

static void pruning_looks_into_every_segment(void **state)
{
    struct fixture self;
    set_up(&self, "FT.CREATE i SCHEMA g TAG");
    assert_int_equal(count(&self, "*"), 0);
    for (unsigned i = 0; i <= 2 * SEGMENT_DOCS; i++) {
        struct upkeep_step step = whole_step(&self);
        node_say(self.node, 0, "HSET {p}%u g s%u", i, i / SEGMENT_DOCS);
        assert_true(upkeep_tidy(self.partition, &step));
    }
    for (unsigned i = SEGMENT_DOCS; i < 2 * SEGMENT_DOCS; i++) node_say(self.node, 0, "DEL {p}%u", i);
    assert_int_equal(count(&self, "@g:{s0}"), SEGMENT_DOCS);
    assert_int_equal(finish(&self, begin_pruned(&self, "@g:{s1}")), 0);
    assert_int_equal(count(&self, "@g:{s2}"), 1);
    assert_int_equal(count(&self, "@g:{s1|s2}"), 1);
    assert_int_equal(count(&self, "-@g:{s1}"), SEGMENT_DOCS + 1);
    tear_down(&self);
}

static void what_has_expired_is_found_again_when_the_clock_steps_back(void **state)
{
    for (int is_built_first = 0; is_built_first < 2; is_built_first++) {
        struct fixture self;
        set_up(&self, "FT.CREATE i SCHEMA g TAG h TAG");
        struct store_env *env = self.partition->env;
        node_say(self.node, 0, "HSET {p}key g all");
        node_say(self.node, 0, "PEXPIRE {p}key 100");
        node_say(self.node, 0, "HSET {p}field g all h kept");
        node_say(self.node, 0, "HPEXPIRE {p}field 200 FIELDS 1 g");
        node_say(self.node, 0, "HSET {p}fields g all");
        node_say(self.node, 0, "HPEXPIRE {p}fields 300 FIELDS 1 g");
        if (is_built_first) assert_int_equal(count(&self, "@g:{all}"), 3);
        env->now_ms += 301;
        assert_int_equal(count(&self, "*"), 1);
        assert_int_equal(upkeep_find(self.partition, self.index)->failures, 0);
        for (uint64_t back = 0; back <= 3; back++, env->now_ms -= back == 1 ? 1 : 100)
            assert_int_equal(count(&self, "@g:{all}"), back);
        tear_down(&self);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failed_allocation_adds_no_work_and_loses_no_document),
        cmocka_unit_test(a_failed_buffer_does_not_fail_the_next_query),
        cmocka_unit_test(a_pruned_partition_is_visited_once_it_changes),
        cmocka_unit_test(pruning_looks_into_every_segment),
        cmocka_unit_test(what_has_expired_is_found_again_when_the_clock_steps_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
