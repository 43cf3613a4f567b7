/* The functions of Unix times, in UTC and English. They give null outside the years 1970 to 9999. */
#include "search/aggregate/functions.h"

#include <stdio.h>

#include "base/calendar.h"

#define DAY_S        86400
#define YEAR_10000_S 253402300800.0
#define PIECE_MAX    64

enum time_part {
    TIME_MINUTE,
    TIME_HOUR,
    TIME_DAY,
    TIME_MONTH,
    TIME_YEAR,
    TIME_DAY_OF_WEEK,
    TIME_DAY_OF_MONTH,
    TIME_DAY_OF_YEAR,
    TIME_MONTH_OF_YEAR
};

struct utc_time {
    int64_t seconds;
    struct calendar date;
};

static bool read_time(struct search_value value, struct utc_time *time)
{
    double number;
    if (!value_to_number(value, &number) || !(number >= 0 && number < YEAR_10000_S)) return false;
    *time = (struct utc_time){(int64_t)number, calendar_of((int64_t)number)};
    return true;
}

static int64_t month_start(int year, int month)
{
    return calendar_seconds((struct calendar){.year = year, .month = month, .day = 1});
}

static int64_t part_of(const struct utc_time *time, enum time_part part)
{
    switch (part) {
    case TIME_MINUTE: return time->seconds - time->seconds % 60;
    case TIME_HOUR: return time->seconds - time->seconds % 3600;
    case TIME_DAY: return time->seconds - time->seconds % DAY_S;
    case TIME_MONTH: return month_start(time->date.year, time->date.month);
    case TIME_YEAR: return time->date.year;
    case TIME_DAY_OF_WEEK: return (time->seconds / DAY_S + 4) % 7; /* 1970 began on a Thursday */
    case TIME_DAY_OF_MONTH: return time->date.day;
    case TIME_DAY_OF_YEAR: return (time->seconds - month_start(time->date.year, 1)) / DAY_S;
    default: return time->date.month - 1;
    }
}

static struct search_value call_part(const struct function_call *call)
{
    struct utc_time time;
    if (!read_time(call->values[0], &time)) return value_null();
    return value_of_number((double)part_of(&time, call->function->variant));
}

/* One conversion of strftime(). Returns its length, or -1 if it is not supported. */
static int convert(const struct utc_time *time, char letter, char out[PIECE_MAX])
{
    static const char days[][10] = {"Sunday",   "Monday", "Tuesday", "Wednesday",
                                    "Thursday", "Friday", "Saturday"};
    static const char months[][10] = {"January", "February", "March",     "April",   "May",      "June",
                                      "July",    "August",   "September", "October", "November", "December"};
    const struct calendar date = time->date;
    const int weekday = (int)part_of(time, TIME_DAY_OF_WEEK);
    switch (letter) {
    case 'Y': return snprintf(out, PIECE_MAX, "%d", date.year);
    case 'y': return snprintf(out, PIECE_MAX, "%02d", date.year % 100);
    case 'm': return snprintf(out, PIECE_MAX, "%02d", date.month);
    case 'd': return snprintf(out, PIECE_MAX, "%02d", date.day);
    case 'e': return snprintf(out, PIECE_MAX, "%2d", date.day);
    case 'H': return snprintf(out, PIECE_MAX, "%02d", date.hour);
    case 'I': return snprintf(out, PIECE_MAX, "%02d", (date.hour + 11) % 12 + 1);
    case 'M': return snprintf(out, PIECE_MAX, "%02d", date.minute);
    case 'S': return snprintf(out, PIECE_MAX, "%02d", date.second);
    case 'p': return snprintf(out, PIECE_MAX, "%s", date.hour < 12 ? "AM" : "PM");
    case 'F': return snprintf(out, PIECE_MAX, "%d-%02d-%02d", date.year, date.month, date.day);
    case 'D': return snprintf(out, PIECE_MAX, "%02d/%02d/%02d", date.month, date.day, date.year % 100);
    case 'T': return snprintf(out, PIECE_MAX, "%02d:%02d:%02d", date.hour, date.minute, date.second);
    case 'R': return snprintf(out, PIECE_MAX, "%02d:%02d", date.hour, date.minute);
    case 'j': return snprintf(out, PIECE_MAX, "%03d", (int)part_of(time, TIME_DAY_OF_YEAR) + 1);
    case 's': return snprintf(out, PIECE_MAX, "%lld", (long long)time->seconds);
    case 'w': return snprintf(out, PIECE_MAX, "%d", weekday);
    case 'u': return snprintf(out, PIECE_MAX, "%d", weekday ? weekday : 7);
    case 'a': return snprintf(out, PIECE_MAX, "%.3s", days[weekday]);
    case 'A': return snprintf(out, PIECE_MAX, "%.9s", days[weekday]);
    case 'b': return snprintf(out, PIECE_MAX, "%.3s", months[date.month - 1]);
    case 'B': return snprintf(out, PIECE_MAX, "%.9s", months[date.month - 1]);
    case 'z': return snprintf(out, PIECE_MAX, "+0000");
    case 'Z': return snprintf(out, PIECE_MAX, "GMT");
    case '%': return snprintf(out, PIECE_MAX, "%%");
    default: return -1;
    }
}

/* Only measures if `out` is NULL. */
static bool expand_time(const struct function_call *call, const struct utc_time *time, char *out, size_t *len)
{
    const struct slice format = call->count > 1 ? call->values[1].string : SLICE("%FT%TZ");
    struct aggregate_run *run = call->evaluator->run;
    *len = 0;
    for (size_t i = 0; i < format.len; i++) {
        char piece[PIECE_MAX] = {format.ptr[i]};
        const bool converts = piece[0] == '%' && i + 1 < format.len;
        const int piece_len = converts ? convert(time, format.ptr[++i], piece) : 1;
        if (piece_len < 0) {
            snprintf(piece, sizeof piece, "%%%c in timefmt()", format.ptr[i]);
            run->has_failed = true;
            return search_refuse(run->error, piece);
        }
        if (out) memcpy(out + *len, piece, (size_t)piece_len);
        *len += (size_t)piece_len;
        run->work -= converts ? 15 : 1;
        if (!function_check_size(call, *len)) return false;
    }
    return true;
}

static struct search_value call_timefmt(const struct function_call *call)
{
    struct utc_time time;
    size_t len;
    if (!read_time(call->values[0], &time) || (call->count > 1 && call->values[1].kind != SEARCH_STRING))
        return value_null();
    char *out = expand_time(call, &time, NULL, &len) ? function_alloc(call, len) : NULL;
    return out && expand_time(call, &time, out, &len) ? value_of_string((struct slice){out, len})
                                                      : value_null();
}

const struct search_function search_time_functions[] = {
    {"minute", 1, 1, .call = call_part, .variant = TIME_MINUTE},
    {"hour", 1, 1, .call = call_part, .variant = TIME_HOUR},
    {"day", 1, 1, .call = call_part, .variant = TIME_DAY},
    {"month", 1, 1, .call = call_part, .variant = TIME_MONTH},
    {"year", 1, 1, .call = call_part, .variant = TIME_YEAR},
    {"dayofweek", 1, 1, .call = call_part, .variant = TIME_DAY_OF_WEEK},
    {"dayofmonth", 1, 1, .call = call_part, .variant = TIME_DAY_OF_MONTH},
    {"dayofyear", 1, 1, .call = call_part, .variant = TIME_DAY_OF_YEAR},
    {"monthofyear", 1, 1, .call = call_part, .variant = TIME_MONTH_OF_YEAR},
    {"timefmt", 1, 2, .call = call_timefmt},
    {0},
};
