/* DOCTOR, for people, and DOCTOR FINDINGS, for programs (docs/operate/troubleshooting.md).
 * Tests: test/blackbox/telemetry/doctor_test.py. */
#include <stdio.h>

#include "base/calendar.h"
#include "shard/shard.h"
#include "telemetry/doctor_case.h"

void examination_print(struct buffer *out, const char *format, ...)
{
    char text[DOCTOR_SUMMARY_MAX + 512];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buffer_append(out, text, len < (int)sizeof text ? (size_t)len : sizeof text - 1);
}

static void write_moment(const struct examination *e, int64_t at_us, struct buffer *out)
{
    struct calendar at = calendar_of((e->zero_us + at_us) / 1000000);
    int64_t ago_s = (e->c.now_us - at_us) / 1000000;
    examination_print(out, "%02d:%02d:%02d UTC", at.hour, at.minute, at.second);
    if (ago_s > 0) examination_print(out, " (%s ago)", doctor_time(ago_s * 1000000).text);
}

static void write_finding(const struct examination *e, const struct doctor_finding *f, struct buffer *out)
{
    examination_print(out, "\n%d. %s, %s%s ", (int)(f - e->findings) + 1, doctor_cause_name(f->cause),
                      doctor_severity_name(f->severity), f->until_us ? ", resolved: from" : ": since");
    write_moment(e, f->since_us, out);
    if (f->until_us) {
        examination_print(out, " to ");
        write_moment(e, f->until_us, out);
    }
    examination_print(out, "\n   %s\n", f->summary);
    for (const struct doctor_finding *cause = e->findings; cause < f; cause++) {
        if (!(cause->explains >> f->cause & 1) || cause->until_us || f->until_us) continue;
        examination_print(out, "   This may be caused by finding %d.\n", (int)(cause - e->findings) + 1);
        break;
    }
    examination_print(out, "   Next: %s\n", f->advice);
}

void examination_write(const struct examination *e, struct buffer *out)
{
    const struct doctor_case *c = &e->c;
    int64_t seen_us = c->second_count ? c->now_us - c->seconds[0][FIGURE_END_US] : 0;
    size_t going_on = 0;
    while (going_on < e->count && !e->findings[going_on].until_us) going_on++;
    if (!e->count)
        examination_print(out, "No problems found, now or in the last %s.\n", doctor_time(seen_us).text);
    else if (!going_on)
        examination_print(out, "No problems found. These findings from the last %s are resolved:\n",
                          doctor_time(seen_us).text);
    else
        examination_print(out, "%zu finding%s:\n", e->count, e->count > 1 ? "s, most severe first" : "");
    for (size_t i = 0; i < e->count; i++) write_finding(e, &e->findings[i], out);
    if (c->now_us - c->started_us >= DOCTOR_SECONDS_MAX * INT64_C(1000000)) return;
    examination_print(out, "\nThe node was started at ");
    write_moment(e, c->started_us, out);
    examination_print(out, ". If this start was unexpected, check the server log and the kernel log.\n");
}

void examination_reply_text(struct reply *out, struct buffer *text)
{
    out->failed = text->failed;
    if (!text->failed) reply_verbatim(out, "txt", text->begin, buffer_len(text));
    buffer_free(text);
}

static void reply_for_people(const struct examination *e, struct reply *out)
{
    struct buffer text;
    buffer_init(&text);
    examination_write(e, &text);
    examination_reply_text(out, &text);
}

void cmd_doctor(struct command_context *ctx)
{
    if (!scatter_reply(ctx)) examination_ask(ctx, true, SLICE(""), reply_for_people);
}

static void reply_findings(const struct examination *e, struct reply *reply)
{
    static const char *const abouts[] = {[ABOUT_NODE] = "",
                                         [ABOUT_KEY] = "key",
                                         [ABOUT_COMMAND] = "command",
                                         [ABOUT_CLIENT] = "client",
                                         [ABOUT_PEER] = "peer"};
    reply_array(reply, e->count);
    for (const struct doctor_finding *f = e->findings; f < e->findings + e->count; f++) {
        reply_map(reply, 9);
        reply_field_text(reply, "cause", doctor_cause_name(f->cause));
        reply_field_text(reply, "severity", doctor_severity_name(f->severity));
        reply_field_text(reply, "about", abouts[f->about]);
        reply_bulk_text(reply, "subject");
        reply_bulk(reply, f->subject.bytes, f->subject.len);
        reply_field_integer(reply, "number", (int64_t)f->subject.number);
        reply_field_integer(reply, "since", (e->zero_us + f->since_us) / 1000);
        reply_field_integer(reply, "until", f->until_us ? (e->zero_us + f->until_us) / 1000 : 0);
        reply_field_text(reply, "summary", f->summary);
        reply_field_text(reply, "advice", f->advice);
    }
}

void cmd_doctor_findings(struct command_context *ctx)
{
    if (!scatter_reply(ctx)) examination_ask(ctx, true, SLICE(""), reply_findings);
}
