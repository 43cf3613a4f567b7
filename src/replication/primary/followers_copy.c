/* Shard 0 has a snapshot made for the followers that wait (replication/primary/snapshot.h), one at a time:
 *
 *   OPENS the file ─▶ ASKS all shards to tell their changes ─▶ IMAGES, a slice in each turn ─▶ the cut
 *   ─▶ the thread WRITES ─▶ IS_OVER: followers read it, and the last one closes it
 *
 * One that fails, or that nobody wants any more, goes the same way in a hurry. See followers.h.
 *
 * A job of `save-rdb` (persist/shard/backup.h) gets a snapshot of its own, of the partitions that the node
 * serves. Tests: test/blackbox/memory/headroom_test.py. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "persist/shard/load.h"
#include "persist/wal/log.h"
#include "replication/primary/followers_internal.h"
#include "shard/load_state.h"
#include "shard/take.h"
#include "types/limits.h"

#define TURN_US     250  /* of images */
#define LOOK_US     1000 /* at what others do meanwhile */
#define SPARE_BYTES (UINT64_C(64) << 20)

static const char *describe_error(int error)
{
    return error == -ENOBUFS ? "data changes faster than it can be written to disk" : strerror(-error);
}

/* ---- the gate ---- */

void followers_set_gate(struct shard *shard, snapshot_gate *gate)
{
    followers_state(shard)->gate = gate;
}

/* Refuses some of those who wait. Returns the oldest request that may be served now, or NULL. */
static const struct follower *ask_gate(struct shard *shard, struct followers *all)
{
    snapshot_gate *gate = followers_state(shard)->gate;
    const struct follower *first = NULL;
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        if (!follower_is(f, FOLLOWER_WAITS)) continue;
        const struct snapshot_request request = {f->session->wish->only_snapshot, f->session->wish->counts,
                                                 f->asked_us, f->session->wish->loader};
        const struct snapshot_verdict verdict =
            gate ? gate(shard, &request) : (struct snapshot_verdict){SNAPSHOT_OWN, NULL};
        CHECK(request.is_backup || verdict.source != SNAPSHOT_GATHERED);
        f->source = verdict.source;
        if (verdict.source == SNAPSHOT_REFUSED)
            followers_refuse(shard, f->session, verdict.reason);
        else if (verdict.source == SNAPSHOT_DELAYED)
            followers_state(shard)->leads_at_us = shard_monotonic_us(shard) + LOOK_US;
        else if (!first || f->asked_us < first->asked_us)
            first = f;
    }
    return first;
}

/* Gathered partitions do not follow later changes, so they are too old for a request that came meanwhile. */
static bool waits_for(const struct follower *f, const struct follower_copy *copy)
{
    return !copy->snapshot.job && follower_is(f, FOLLOWER_WAITS) && f->source == copy->source &&
           (copy->source == SNAPSHOT_OWN || f->asked_us <= copy->began_us);
}

static bool is_awaited(const struct followers *all, const struct follower_copy *copy)
{
    for (const struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++)
        if (waits_for(f, copy)) return true;
    return false;
}

/* ---- jobs of save-rdb ---- */

bool followers_has_save_job(const struct node *node)
{
    /* Shard 0 still runs for a while after it has agreed to stop, and would not finish the job. */
    return node->log && atomic_load(&node->log->backup_job) && !atomic_load(&node->stop);
}

static struct bitmap256 served_partitions(struct shard *shard)
{
    const struct bitmap256 *served = shard_context(shard)->served;
    return served ? *served : bitmap_all();
}

static bool is_save_cancelled(const struct node *node)
{
    return atomic_load(&node->stop) || atomic_load(&node->log->backup_ends);
}

/* F4. Unlike a backup, a save waits for no other node, and needs no recent contact with the home. */
static bool can_save(struct shard *shard, const struct follower_copy *copy)
{
    snapshot_gate *gate = followers_state(shard)->gate;
    const struct bitmap256 served = served_partitions(shard);
    if (!gate || load_is_under_way(shard_node(shard)) || (replica_role(shard) & REPLICA_LOADS)) return false;
    if (load_state_is_closed(shard_node(shard))) return false;
    if (memcmp(&served, &copy->served, sizeof served) != 0) return false;
    const enum snapshot_source source = gate(shard, &(struct snapshot_request){.is_backup = true}).source;
    return source == SNAPSHOT_OWN || source == SNAPSHOT_GATHERED;
}

/* A partition that is not served can be dropped at any time, so it gets no image. The job fails if that would
 * leave out keys. */
static bool skip_unserved(struct follower_copy *copy, const struct partition *partition)
{
    if (copy->partition >= PARTITION_COUNT || bitmap_has(&copy->served, copy->partition)) return false;
    for (unsigned db = 0; db < partition->databases; db++) {
        struct partition_tally tally;
        partition_read_tally(partition, (uint8_t)db, &tally);
        if (tally.keys) snapshot_fail(&copy->snapshot, -ECANCELED);
    }
    copy->snapshot.job->is_share = true;
    copy->partition++;
    return true;
}

static void end_job(struct shard *shard, struct backup_job *job, int error, uint64_t bytes)
{
    if (error && !is_save_cancelled(shard_node(shard)))
        followers_say(shard, CONFIG_LOG_NOTICE,
                      "Writing " BACKUP_FILE
                      " from the data files, which can take as much memory as the largest key: %s",
                      error == -ECANCELED ? "this node lacks data, or keys are moving"
                                          : describe_error(error));
    job->error = error;
    job->bytes = bytes;
    atomic_store(&job->is_done, true);
}

/* ---- beginning and end ---- */

static void closed(struct shard *shard, struct file_wait *wait, int64_t result)
{
    followers_of(shard_node(shard))->copies--;
    free(wait);
}

void followers_copy_leave(struct shard *shard, struct follower_copy *copy)
{
    if (--copy->users > 0) return;
    copy->wait.done = closed;
    if (copy->file)
        io_file_close(copy->file, &copy->wait);
    else
        closed(shard, &copy->wait, 0);
}

/* Those who waited for it are told, and nobody begins the next one at once. */
static void fail(struct shard *shard, struct followers *all, int error, enum follower_state who)
{
    snprintf(all->refusal, sizeof all->refusal, "cannot write a snapshot in the data directory (`dir`): %s",
             describe_error(error));
    all->refuses_until_us = shard_monotonic_us(shard) + shard_config(shard)->repl_timeout_s * 1000000;
    for (int i = 0; i < FOLLOWERS_MAX; i++)
        if (follower_is(&all->of[i], who)) followers_refuse(shard, all->of[i].session, all->refusal);
}

static void end(struct shard *shard, struct followers *all, enum follower_state who)
{
    struct follower_copy *copy = all->copy;
    struct snapshot *snapshot = &copy->snapshot;
    const struct node_host *host = &shard_node(shard)->host;
    int error = snapshot_error(snapshot);
    if (snapshot->output.io) host->io_destroy(host->context, snapshot->output.io);
    snapshot_free(snapshot);
    if (snapshot->job)
        end_job(shard, snapshot->job, error, snapshot->output.bytes);
    else if (!error)
        followers_say(shard, CONFIG_LOG_NOTICE, "Created a snapshot for replicas: %.1f MB in %.2f s",
                      (double)snapshot->output.bytes / 1e6,
                      (double)(shard_monotonic_us(shard) - copy->began_us) / 1e6);
    else if (error != -ECANCELED)
        fail(shard, all, error, who);
    copy->state = COPY_IS_OVER;
    all->copy = NULL;
    followers_copy_leave(shard, copy);
}

static void opened(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct follower_copy *copy = (struct follower_copy *)wait;
    const struct node_host *host = &shard_node(shard)->host;
    int error = (int)result;
    if (error) copy->file = NULL;
    struct io *io = copy->file ? host->io_create(host->context, &error) : NULL;
    copy->snapshot.output.io = io;
    copy->state = COPY_ASKS;
    if (io)
        error = host->thread_start(host->context, NODE_HELPER_SNAPSHOT, io, snapshot_run, &copy->snapshot);
    if (!error) return;
    if (copy->file) io_file_remove(shard_io(shard), copy->snapshot.path);
    snapshot_fail(&copy->snapshot, error);
    end(shard, followers_of(shard_node(shard)), FOLLOWER_WAITS);
}

/* No client shall hear MISCONF because of a follower: there is room for the next image, and the log's next
 * segments. */
static uint64_t spare_bytes(const struct shard *shard)
{
    const struct log *log = shard_node(shard)->log;
    if (!log || !(shard_config(shard)->appendonly || shard_config(shard)->save_count)) return SPARE_BYTES;
    uint64_t image_bytes = atomic_load(&log->report.image_bytes);
    return 4 * SPARE_BYTES + (image_bytes ? image_bytes : (uint64_t)node_memory(shard_node(shard)));
}

static void begin(struct shard *shard, struct followers *all, enum snapshot_source source,
                  struct backup_job *job)
{
    const struct node *node = shard_node(shard);
    struct follower_copy *copy = aligned_alloc(_Alignof(struct follower_copy), sizeof *copy);
    if (!copy) {
        if (job)
            end_job(shard, job, -ENOMEM, 0);
        else
            fail(shard, all, -ENOMEM, FOLLOWER_WAITS);
        return;
    }
    *copy = (struct follower_copy){
        .wait = {opened}, .source = source, .users = 1, .began_us = shard_monotonic_us(shard)};
    if (source == SNAPSHOT_GATHERED) {
        copy->awaits_parts = true;
        copy->partition = PARTITION_COUNT; /* the home keys are on every member */
    }
    struct snapshot *snapshot = &copy->snapshot;
    copy->served = served_partitions(shard);
    snapshot->job = job;
    snapshot->maxmemory_bytes = shard_config(shard)->maxmemory_bytes;
    snapshot->late_bytes = followers_late_bytes(shard);
    snapshot->output.directory = snapshot->folder;
    snapshot->output.spare_bytes = spare_bytes(shard);
    scratch_store_init(&snapshot->store, node, shard_config(shard)->stream_idmp_duration_s,
                       shard_config(shard)->stream_idmp_maxsize);
    snprintf(snapshot->folder, sizeof snapshot->folder, "%s", followers_folder(shard_config(shard)));
    snprintf(snapshot->path, sizeof snapshot->path, "%s/temp-%.16s.rdb", snapshot->folder, node->run_id);
    copy->file = io_file_open(shard_io(shard), snapshot->path,
                              IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE, &copy->wait);
    all->copy = copy;
    all->copies++;
}

/* ---- images ---- */

/* F1. A shard that comes later looks before it does anything. */
static bool all_tell(const struct shard *shard, const struct followers *all)
{
    uint32_t round = atomic_load(&all->round);
    if (round % 2 == 0 || atomic_load(&shard_node(shard)->resharding)) return false;
    for (unsigned i = 0; i < shard_count_running(shard); i++)
        if (atomic_load(&all->lanes[i].heard) != round) return false;
    return true;
}

/* False: it has to wait, for the partition or the thread. */
static bool image_a_slice(struct shard *shard, struct followers *all, struct follower_copy *copy)
{
    struct partition *partition = keyspace_at(shard_node(shard)->partitions, copy->partition);
    if (copy->snapshot.job && skip_unserved(copy, partition)) return true;
    if (snapshot_is_behind(&copy->snapshot) || !take_try(shard, partition)) return false;
    struct snapshot_image **image = &all->images[copy->partition];
    if (!*image) *image = snapshot_image_begin(&copy->snapshot, partition);
    const bool is_through = !*image || !image_some(&(*image)->image, LIMIT(image_bytes));
    if (is_through && *image) snapshot_image_flush(*image);
    copy->partition += is_through;
    take_leave(shard, partition);
    return true;
}

/* True: all are through. */
static bool image_a_while(struct shard *shard, struct followers *all, struct follower_copy *copy)
{
    int64_t until_us = io_monotonic_us(shard_io(shard)) + TURN_US;
    const unsigned parts = keyspace_count(shard_node(shard)->partitions);
    while (copy->partition < parts && image_a_slice(shard, all, copy)) {
        if (io_monotonic_us(shard_io(shard)) < until_us) continue;
        followers_state(shard)->leads_at_us = shard_monotonic_us(shard);
        break;
    }
    return copy->partition == parts && !copy->awaits_parts;
}

/* ---- partitions of other nodes ---- */

uint64_t followers_gathering(const struct shard *shard)
{
    const struct followers *all = followers_of(shard_node(shard));
    const struct follower_copy *copy = all ? all->copy : NULL;
    const bool gathers =
        copy && copy->state == COPY_IMAGES && copy->awaits_parts && !snapshot_error(&copy->snapshot);
    return gathers ? (uint64_t)copy->began_us + 1 : 0;
}

bool followers_can_gather(const struct shard *shard)
{
    return !snapshot_is_behind(&followers_of(shard_node(shard))->copy->snapshot);
}

void followers_add_records(struct shard *shard, unsigned partition, struct slice records)
{
    if (records.len) snapshot_add(&followers_of(shard_node(shard))->copy->snapshot, partition, records);
}

void followers_forget_partition(struct shard *shard, unsigned partition)
{
    snapshot_add(&followers_of(shard_node(shard))->copy->snapshot, partition, SLICE(""));
}

void followers_end_gathering(struct shard *shard, bool has_field_ttls, const char *failure)
{
    struct followers *all = followers_of(shard_node(shard));
    all->copy->awaits_parts = false;
    all->copy->has_field_ttls = has_field_ttls;
    if (!failure) return;
    snapshot_fail(&all->copy->snapshot, -ECANCELED);
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++)
        if (waits_for(f, all->copy)) followers_refuse(shard, f->session, failure);
}

/* ---- the cut ---- */

/* Gives it to all who wait and can read the same version. Returns that; 0: nobody wants it. */
static uint16_t give(struct shard *shard, struct followers *all, struct follower_copy *copy)
{
    const bool has_field_ttls = copy->has_field_ttls || rdb_output_has_field_ttls(shard_node(shard));
    if (copy->snapshot.job)
        return rdb_output_version(shard_config(shard)->stream_export_extended, has_field_ttls,
                                  RDB_FILE_VERSION_DEADLINES);
    uint16_t version = 0;
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        if (!waits_for(f, copy)) continue;
        const struct follower_wish *wish = f->session->wish;
        const uint16_t wanted = rdb_output_version(shard_config(shard)->stream_export_extended,
                                                   has_field_ttls, followers_timed_version(shard, wish));
        if (!wanted) followers_refuse(shard, f->session, FOLLOWER_NO_DEADLINES);
        if (!wanted || (version && wanted != version)) continue;
        version = wanted;
        if (!wish->only_snapshot) f->sent = followers_begin_history(all);
        atomic_store(&f->acked, f->sent);
        atomic_store(&f->state, FOLLOWER_IS_CUT);
        f->copy = copy;
        copy->users++;
    }
    return version;
}

/* F2. False: somebody keeps a partition. */
static bool cut(struct shard *shard, struct followers *all, struct follower_copy *copy)
{
    struct snapshot *snapshot = &copy->snapshot;
    if (!take_everything(shard)) return false;
    for (int p = 0; p < KEYSPACE_PARTITIONS_MAX; p++) {
        if (all->images[p]) snapshot_image_end(all->images[p]);
        all->images[p] = NULL;
    }
    int error = snapshot_error(snapshot);
    uint16_t version = error ? 0 : give(shard, all, copy);
    if (version) {
        rdb_output_begin(&snapshot->output, shard_node(shard), shard_now_us(shard), version,
                         snapshot->job && snapshot->job->is_share);
        rdb_output_add_functions(&snapshot->output, &shard_node(shard)->functions.sources);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
    if (error && error != -ECANCELED && !snapshot->job) fail(shard, all, error, FOLLOWER_WAITS);
    if (!version) snapshot_fail(snapshot, -ECANCELED);
    snapshot->store.env.now_ms = shard_env(shard)->now_ms;
    atomic_store(&snapshot->is_cut, true);
    return true;
}

static bool is_wanted(struct shard *shard, const struct followers *all, const struct follower_copy *copy)
{
    const bool is_cut = copy->state == COPY_WRITES;
    if (copy->snapshot.job) return !is_save_cancelled(shard_node(shard)) && (is_cut || can_save(shard, copy));
    return is_cut ? copy->users > 1 : is_awaited(all, copy); /* F4 */
}

void followers_copy_step(struct shard *shard, struct followers *all)
{
    struct follower_copy *copy = all->copy;
    const struct follower *first = ask_gate(shard, all);
    struct node *node = shard_node(shard);
    struct backup_job *job =
        !copy && followers_has_save_job(node) ? atomic_exchange(&node->log->backup_job, NULL) : NULL;
    if (job)
        begin(shard, all, SNAPSHOT_OWN, job);
    else if (!copy && first)
        begin(shard, all, first->source, NULL);
    if (!copy || copy->state == COPY_OPENS) return;
    followers_state(shard)->leads_at_us = shard_monotonic_us(shard) + LOOK_US;
    if (!is_wanted(shard, all, copy)) snapshot_fail(&copy->snapshot, -ECANCELED);
    bool has_failed = snapshot_error(&copy->snapshot) != 0;
    if (copy->state == COPY_ASKS && (has_failed || all_tell(shard, all))) copy->state = COPY_IMAGES;
    if (copy->state == COPY_IMAGES && (has_failed || image_a_while(shard, all, copy)) &&
        cut(shard, all, copy))
        copy->state = COPY_WRITES;
    if (copy->state == COPY_WRITES && atomic_load(&copy->snapshot.is_over)) end(shard, all, FOLLOWER_IS_CUT);
}
