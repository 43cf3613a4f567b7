/* The parts of struct shard that other directories may use. See shard.h, execute.h and control.h. */
#include "shard/internal.h"

struct node *shard_node(const struct shard *shard)
{
    return shard->node;
}

struct io *shard_io(const struct shard *shard)
{
    return shard->io;
}

uint16_t shard_index(const struct shard *shard)
{
    return shard->index;
}

const struct config *shard_config(const struct shard *shard)
{
    return &shard->config;
}

struct store_env *shard_env(const struct shard *shard)
{
    return shard->ctx.env;
}

struct shard *shard_of_env(struct store_env *env)
{
    return OWNER_OF(env, struct shard, env);
}

struct prng *shard_prng(const struct shard *shard)
{
    return shard->env.prng;
}

struct session *shard_sessions(const struct shard *shard)
{
    return shard->sessions;
}

int64_t shard_now_us(const struct shard *shard)
{
    return shard->now_us;
}

int64_t shard_monotonic_us(const struct shard *shard)
{
    return shard->now_monotonic_us;
}

int64_t shard_iteration_start_us(const struct shard *shard)
{
    return shard->turn_start_us;
}

bool shard_has_stalled(const struct shard *shard)
{
    return shard->stalled;
}

uint16_t shard_count_serving(const struct shard *shard)
{
    return shard->shard_count;
}

uint16_t shard_count_running(const struct shard *shard)
{
    return shard->actors;
}

bool shard_is_paused(const struct shard *shard)
{
    return shard->pause_until_us != 0;
}

struct command_context *shard_context(struct shard *shard)
{
    return &shard->ctx;
}

struct session *dispatch_current_session(const struct shard *shard)
{
    return shard->executing;
}

struct acl *shard_acl(const struct shard *shard)
{
    return shard->acl;
}

struct acl_log *shard_acl_log(struct shard *shard)
{
    return &shard->acl_log;
}

struct shard_stats *shard_stats(struct shard *shard)
{
    return &shard->stats;
}

const struct command_stats *shard_command_stats(const struct shard *shard)
{
    return shard->command_stats;
}

struct latency_series *shard_latency(struct shard *shard)
{
    return shard->latency;
}

struct slowlog *shard_slowlog(struct shard *shard, enum slowlog_kind kind)
{
    return &shard->logs[kind];
}

struct hotkeys *shard_hotkeys(struct shard *shard)
{
    return &shard->hot;
}

const struct census *shard_key_census(const struct shard *shard)
{
    return shard->key_census;
}

int64_t *eval_frozen_time_us(struct shard *shard)
{
    return &shard->script_told_us;
}

bool session_is_on_replica(const struct session *session)
{
    return session->shard->modes & SHARD_IS_REPLICA;
}
