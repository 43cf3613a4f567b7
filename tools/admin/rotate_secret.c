/* weft-admin rotate-secret.
 *
 * Each member goes from {old} through {new, old} to {new}. None takes the second step before all have taken
 * the first, so any two always share a secret. The second needs --finish, because this program cannot see
 * the options, variables or Kubernetes Secret with which a node will start next time. */
#include <errno.h>
#include <sys/random.h>

#include "tools/admin/cluster.h"
#include "tools/admin/commands.h"
#include "tools/admin/new_file.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define SECRET_LEN_MIN 16
#define SECRET_LEN_MAX 512

/* NULL if the file does not exist. */
static const char *read_secret(const char *path)
{
    char text[SECRET_LEN_MAX + 3];
    FILE *in = fopen(path, "r");
    if (!in && errno == ENOENT) return NULL;
    size_t len = in ? fread(text, 1, sizeof text, in) : 0;
    if (!in || ferror(in)) fail("cannot read %s: %s", path, strerror(errno));
    fclose(in);
    if (len && text[len - 1] == '\n') len--;
    if (len && text[len - 1] == '\r') len--;
    bool is_valid = len >= SECRET_LEN_MIN && len <= SECRET_LEN_MAX;
    for (size_t i = 0; i < len; i++) is_valid &= text[i] > ' ' && text[i] <= '~';
    if (!is_valid)
        fail("%s must contain only the secret: %d to %d ASCII characters, without spaces", path,
             SECRET_LEN_MIN, SECRET_LEN_MAX);
    return format("%.*s", (int)len, text);
}

static const char *create_secret(const char *path)
{
    uint64_t bits[4];
    struct new_file file;
    if (getentropy(bits, sizeof bits)) fail("cannot get random bytes: %s", strerror(errno));
    const char *secret = format("%016lx%016lx%016lx%016lx", bits[0], bits[1], bits[2], bits[3]);
    new_file_begin(&file, path);
    fprintf(file.out, "%s\n", secret);
    new_file_commit(&file);
    return secret;
}

/* A third secret would push out one that some member, or its configuration, still depends on. */
static void refuse_other_rotation(const struct cluster *cluster, const char *secret)
{
    EACH_MEMBER(member, cluster) {
        if (secret && same(client_config(member->client, "cluster-secret"), secret)) continue;
        const char *previous = client_config(member->client, "cluster-secret-previous");
        if (*previous && !(secret && same(previous, secret)))
            fail("node %d is in the middle of another rotation; end that with its secret file and --finish",
                 member->id);
    }
}

/* Without CONFIG REWRITE, which would put both secrets into the main file, even if that includes another for
 * them. A node that restarts with the old secret still links. */
static void add_secret(const struct member *member, const char *secret)
{
    fail_if_interrupted();
    if (!same(client_config(member->client, "cluster-secret"), secret))
        CALL(member->client, "CONFIG", "SET", "cluster-secret", secret);
    say("Node %d has the new secret.", member->id);
}

static void drop_old_secret(const struct member *member)
{
    CALL(member->client, "CONFIG", "SET", "cluster-secret-previous", "");
    say("Node %d no longer accepts the old secret.", member->id);
    if (!TRY(member->client, "CONFIG", "REWRITE"))
        warn("make sure that node %d starts with the new secret (%s)", member->id,
             client_error(member->client));
}

void admin_rotate_secret(void)
{
    const char *path = options.secret_file;
    struct cluster cluster;
    if (!path) fail_usage("rotate-secret needs --secret-file");
    const char *secret = read_secret(path);
    if (!secret && options.finish) fail("%s does not exist; run the command without --finish first", path);
    cluster_connect(&cluster);
    if (cluster.is_standalone) fail("%s is not a member of a cluster", cluster.entry->name);
    cluster_require_all(&cluster);
    refuse_other_rotation(&cluster, secret);
    if (!secret) plan("Write a random secret to %s.", path);
    plan("Give all %d members the secret in %s.", cluster.count, path);
    if (options.finish)
        plan("DROP the old secret, and run CONFIG REWRITE. A node that restarts with it cannot rejoin.");
    confirm(true);

    if (!secret) secret = create_secret(path);
    EACH_MEMBER(member, &cluster) add_secret(member, secret);
    if (options.finish)
        EACH_MEMBER(member, &cluster) drop_old_secret(member);
    json_object_set_new(run_result(), "finished", json_boolean(options.finish));
    if (options.finish) return;
    say("The old secret still works. Replace it in each node's file, option, variable or Secret.");
    say("Then run this command again with --finish.");
}
