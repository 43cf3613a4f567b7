/* See moment.h. */
#include "base/moment.h"

#include <stdio.h>
#include <string.h>

#include "base/calendar.h"
#include "base/check.h"

#define DAY_MS INT64_C(86400000)

const char *moment_write(int64_t ms, char text[MOMENT_TEXT_MAX])
{
    struct calendar d = calendar_of(ms / 1000);
    int len = snprintf(text, MOMENT_TEXT_MAX, "%04d-%02d-%02dT%02d:%02d:%02d.%03dZ", d.year, d.month, d.day,
                       d.hour, d.minute, d.second, (int)(ms % 1000));
    CHECK(len < MOMENT_TEXT_MAX);
    return text;
}

/* Up to `most` digits; returns how many. */
static int read_digits(const char **at, int most, int64_t *value)
{
    int count = 0;
    for (*value = 0; count < most && **at >= '0' && **at <= '9'; count++)
        *value = *value * 10 + *(*at)++ - '0';
    return count;
}

/* One of the letters `before`, if there are any, and so many digits. */
static bool read_field(const char **at, const char *before, int digits, int most, int *field)
{
    int64_t value;
    if (before[0] && (!**at || !strchr(before, *(*at)++))) return false;
    if (read_digits(at, digits, &value) != digits || value > most) return false;
    *field = (int)value;
    return true;
}

static int64_t read_fraction_ms(const char **at)
{
    int64_t value;
    if (**at != '.') return 0;
    ++*at;
    for (int count = read_digits(at, 9, &value); count < 9; count++) value *= 10;
    return value / 1000000;
}

bool moment_read(const char *text, int64_t *ms)
{
    const char *at = text;
    struct calendar d = {0};
    int hours, minutes;
    if (read_digits(&at, 11, ms) >= 9) {
        *ms = *ms * 1000 + read_fraction_ms(&at);
        return !*at;
    }
    at = text;
    bool is_read = read_field(&at, "", 4, 9999, &d.year) && read_field(&at, "-", 2, 12, &d.month) &&
                   read_field(&at, "-", 2, 31, &d.day) && read_field(&at, "T ", 2, 23, &d.hour) &&
                   read_field(&at, ":", 2, 59, &d.minute) && read_field(&at, ":", 2, 59, &d.second);
    if (!is_read || d.year < 1970 || !d.month) return false;
    *ms = calendar_seconds(d) * 1000 + read_fraction_ms(&at);
    if (calendar_of(*ms / 1000).day != d.day) return false; /* the month has no such day */
    if (strcmp(at, "Z") == 0) return true;
    int sign = *at == '-' ? -1 : 1;
    if (!read_field(&at, "+-", 2, 23, &hours) || !read_field(&at, ":", 2, 59, &minutes)) return false;
    *ms -= sign * (hours * 60 + minutes) * 60000;
    return !*at;
}

bool moment_read_duration(const char *text, int64_t *us)
{
    static const struct {
        char name[3];
        int64_t ms;
    } units[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", DAY_MS}};
    int64_t count;
    if (!read_digits(&text, 10, &count)) return false;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (strcmp(text, units[i].name) != 0 || count * units[i].ms > 36525 * DAY_MS) continue;
        *us = count * units[i].ms * 1000;
        return true;
    }
    return false;
}
