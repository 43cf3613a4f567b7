/* How findings are worded: names that can do no harm to a terminal, and figures that a person can read. */
#include "doctor/internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

void doctor_say(struct doctor_finding *f, const char *format, ...)
{
    size_t len = strlen(f->summary);
    va_list args;
    va_start(args, format);
    vsnprintf(f->summary + len, sizeof f->summary - len, format, args);
    va_end(args);
}

struct doctor_name doctor_name(uint64_t number, struct slice bytes, size_t whole_len)
{
    struct doctor_name name = {.number = number};
    name.len = (uint32_t)(bytes.len < DOCTOR_NAME_MAX ? bytes.len : DOCTOR_NAME_MAX);
    name.is_cut = whole_len > name.len;
    if (name.len) memcpy(name.bytes, bytes.ptr, name.len);
    return name;
}

void doctor_say_name(struct doctor_finding *f, const struct doctor_name *name)
{
    if (name->is_hidden) {
        doctor_say(f, "(hidden)");
        return;
    }
    doctor_say(f, "\"");
    for (uint32_t i = 0; i < name->len; i++) {
        unsigned char byte = (unsigned char)name->bytes[i];
        if (byte < ' ' || byte > '~')
            doctor_say(f, "\\x%02x", byte);
        else
            doctor_say(f, "%s%c", byte == '"' || byte == '\\' ? "\\" : "", byte);
    }
    doctor_say(f, "\"%s", name->is_cut ? "..." : "");
}

void doctor_say_key(struct doctor_finding *f, const struct doctor_name *name)
{
    doctor_say_name(f, name);
    if (name->number) doctor_say(f, " in database %" PRIu64, name->number);
}

void doctor_set_subject(struct doctor_finding *f, enum doctor_about about, const struct doctor_name *name)
{
    f->about = about;
    f->subject = name->is_hidden ? (struct doctor_name){.number = name->number} : *name;
}

struct doctor_words doctor_count(int64_t count)
{
    struct doctor_words words = {""};
    char digits[24];
    int len = snprintf(digits, sizeof digits, "%" PRId64, count < 0 ? 0 : count), at = 0;
    for (int i = 0; i < len; i++) {
        if (i && (len - i) % 3 == 0) words.text[at++] = ',';
        words.text[at++] = digits[i];
    }
    return words;
}

static struct doctor_words in_unit(double amount, const char *unit)
{
    struct doctor_words words;
    int tenths = amount < 9.95 ? (int)(amount * 10 + 0.5) % 10 : 0;
    snprintf(words.text, sizeof words.text, "%.*f %s", tenths != 0, amount, unit);
    return words;
}

struct doctor_words doctor_size(int64_t bytes)
{
    static const char *const units[] = {"bytes", "KiB", "MiB", "GiB", "TiB"};
    double amount = (double)bytes;
    size_t unit = 0;
    for (; amount >= 1024 && unit + 1 < ARRAY_LEN(units); unit++) amount /= 1024;
    return in_unit(amount, units[unit]);
}

struct doctor_words doctor_time(int64_t us)
{
    double s = us > 0 ? (double)us / 1e6 : 0;
    if (s < 1) return in_unit(s * 1000, "ms");
    if (s < 120) return in_unit(s, "s");
    if (s < 7200) return in_unit(s / 60, "min");
    return s < 172800 ? in_unit(s / 3600, "h") : in_unit(s / 86400, "days");
}

int doctor_percent(double part, double whole)
{
    return whole > 0 && part < whole * 1e6 ? (int)(100 * part / whole + 0.5) : 0;
}
