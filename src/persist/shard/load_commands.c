/* Redis's append-only files as a format of load.h: shard 0 alone gives their bytes to the player (player.h).
 *
 * A command that cannot be played, or fails, stops the start. If the last file ends in the middle of a
 * command or transaction, that part is left out with a warning, unless aof-load-truncated says no. */
#include "persist/shard/load.h"

#include "persist/shard/player.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define ADVICE ". Correct the file or the setting, or import a snapshot (dump.rdb) of the same data instead"

struct aof_reader {
    struct player player; /* its offsets are those of the file */
    char *kept;           /* the beginning of a command that was not whole */
    size_t kept_len, kept_capacity;
    bool is_in_file; /* between the first and the last bytes of one */
};

static void warn(const struct aof_reader *r, const char *line)
{
    const struct node_host *host = &shard_node(r->player.shard)->host;
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
}

/* ---- the bytes ---- */

/* Plays what is whole, and takes it off `input`. False: the player has failed. */
static bool play_all(struct player *player, struct slice *input)
{
    enum player_result result = PLAYER_GOES_ON;
    while (result == PLAYER_GOES_ON) {
        size_t consumed;
        result = player_step(player, *input, &consumed);
        input->ptr += consumed;
        input->len -= consumed;
    }
    CHECK(result != PLAYER_WAITS);
    return result == PLAYER_NEEDS_INPUT;
}

static bool keep(struct aof_reader *r, struct slice bytes)
{
    if (r->kept_capacity - r->kept_len < bytes.len) {
        size_t capacity = 2 * (r->kept_len + bytes.len);
        char *grown = realloc(r->kept, capacity);
        if (!grown) {
            snprintf(r->player.error, sizeof r->player.error, "out of memory for a command");
            r->player.error_offset = r->player.offset;
            return false;
        }
        r->kept = grown;
        r->kept_capacity = capacity;
    }
    if (bytes.len) memcpy(r->kept + r->kept_len, bytes.ptr, bytes.len);
    r->kept_len += bytes.len;
    return true;
}

/* False: the player's error says why. */
static bool play_input(struct aof_reader *r, struct slice input)
{
    if (r->kept_len == 0) return play_all(&r->player, &input) && keep(r, input);
    if (!keep(r, input)) return false;
    struct slice left = {r->kept, r->kept_len};
    if (!play_all(&r->player, &left)) return false;
    if (left.len < r->kept_len) memmove(r->kept, left.ptr, left.len);
    r->kept_len = left.len;
    return true;
}

/* Only the first file can begin with a snapshot. */
static void begin_file(struct aof_reader *r, size_t index)
{
    uint64_t snapshot_len = shard_node(r->player.shard)->loading.rest_at;
    r->player.offset = r->player.played_offset = index == 0 && snapshot_len != UINT64_MAX ? snapshot_len : 0;
    r->is_in_file = true;
}

/* False: it ends too early, and the player's error says so. */
static bool end_file(struct aof_reader *r, bool is_last)
{
    struct player *player = &r->player;
    char line[200];
    r->is_in_file = false;
    if (r->kept_len == 0 && !player->in_multi) return true;
    if (!shard_config(player->shard)->aof_load_truncated || !is_last) {
        snprintf(player->error, sizeof player->error,
                 "the file ends in the middle of a command or transaction");
        player->error_offset = player->played_offset;
        return false;
    }
    snprintf(line, sizeof line,
             "The last AOF file ends in the middle of a %s, which was skipped (from byte %" PRIu64 " on)",
             player->in_multi ? "transaction" : "command", player->played_offset);
    warn(r, line);
    player_discard(player);
    r->kept_len = 0;
    return true;
}

/* ---- the format ---- */

static void *begin(struct shard *shard, const struct load_pass *pass)
{
    struct aof_reader *r = calloc(1, sizeof *r);
    struct session *session = r ? session_create(shard, 0, shard_now_us(shard)) : NULL;
    if (!session) {
        free(r);
        return NULL;
    }
    session->flags = SESSION_AUTHENTICATED;
    r->player = (struct player){.shard = shard, .session = session, .source = PLAYER_FILE};
    r->player.is_of_valkey = shard_node(shard)->loading.is_of_valkey;
    return r;
}

static bool take(void *reader, const struct load_input *input, size_t *taken, char why[LOAD_WHY_MAX])
{
    struct aof_reader *r = reader;
    const struct player *player = &r->player;
    if (!r->is_in_file) begin_file(r, input->file);
    uint64_t input_offset = player->offset + r->kept_len;
    *taken = input->len;
    if (play_input(r, (struct slice){(const char *)input->bytes, input->len}) &&
        (!input->is_last || end_file(r, input->is_last_file)))
        return true;
    /* The loader names the first byte that was not taken, but the command may have begun in an earlier
     * piece. */
    if (player->error_offset >= input_offset) {
        *taken = player->error_offset - input_offset;
        snprintf(why, LOAD_WHY_MAX, "%s" ADVICE, player->error);
    } else {
        *taken = 0;
        snprintf(why, LOAD_WHY_MAX, "in the command or transaction at byte %" PRIu64 ": %s" ADVICE,
                 player->error_offset, player->error);
    }
    return false;
}

static void end(void *reader)
{
    struct aof_reader *r = reader;
    char line[128];
    if (r->player.functions_left_out) {
        snprintf(line, sizeof line,
                 "Skipped %" PRIu64 " SCRIPT commands, which weft does not load from an AOF",
                 r->player.functions_left_out);
        warn(r, line);
    }
    player_free(&r->player);
    session_destroy(r->player.session);
    free(r->kept);
    free(r);
}

const struct load_format load_commands = {"AOF", begin, take, end, NULL, NULL, NULL};
