/* Rules about the archive's object store: it refuses this node, or cannot keep two writers apart. */
#include "doctor/internal.h"

#define UNREACHABLE_US (2 * SECOND_US) /* of failures that a retry may cure, while the start waits */

static const char *advice_on(int status)
{
    switch (status) {
    case 401:
    case 403:
        return "Check the credentials (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, or the role) and their "
               "permissions; docs/operate/object-stores.md has the policy. Retrying will not fix this.";
    case 404:
        return "Create the bucket, or correct its name and the endpoint in archive-url. Retrying will not "
               "fix this.";
    case 0:
        return "Check archive-url, the credentials, and the network path or volume of the object store. The "
               "node keeps retrying.";
    default:
        return "Check the region, endpoint and other parameters of archive-url. Retrying will not fix this.";
    }
}

void doctor_say_bucket_error(const struct doctor_case *c, struct doctor_finding *f)
{
    size_t len = strlen(c->bucket.error);
    if (len) doctor_say(f, " Last error: %s%s", c->bucket.error, c->bucket.error[len - 1] == '.' ? "" : ".");
}

void doctor_archive_access(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct doctor_bucket *b = &c->bucket;
    if (!b->failing_since_us) return;
    if (!b->refusal_status && !(b->delays_start && c->now_us - b->failing_since_us >= UNREACHABLE_US)) return;
    f->severity = b->delays_start ? DOCTOR_CRITICAL : DOCTOR_WARNING;
    f->since_us = b->failing_since_us;
    f->explains = CAUSE(LOADING) | CAUSE(ARCHIVE_LAG);
    if (b->refusal_status)
        doctor_say(f, "The archive's object store refuses requests with HTTP %d", b->refusal_status);
    else
        doctor_say(f, "Requests to the archive's object store are failing");
    doctor_say(f, ", so %s.", b->delays_start ? "the node answers LOADING" : "new writes are not archived");
    doctor_say_bucket_error(c, f);
    f->advice = advice_on(b->refusal_status);
}

void doctor_archive_unfenced(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->bucket.is_unfenced) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = c->started_us;
    doctor_say(
        f,
        "The archive's object store ignores conditional writes, so two nodes that write at the same moment "
        "can damage the archive.");
    f->advice = "Stop the old node before another one starts with this archive-url, and run --verify-archive "
                "after a takeover. Preferably, use an object store that honours If-None-Match.";
}
