/* See calendar.h. Years are counted from the 1st of March, so that the leap day is the last of its year. */
#include "base/calendar.h"

#define DAY_S 86400

static int64_t days_of(int64_t year, int month, int day)
{
    if (month <= 2) year--;
    return 365 * year + year / 4 - year / 100 + year / 400 + (153 * ((month + 9) % 12) + 2) / 5 + day -
           719469;
}

int64_t calendar_seconds(struct calendar date)
{
    return days_of(date.year, date.month, date.day) * DAY_S + date.hour * 3600 + date.minute * 60 +
           date.second;
}

struct calendar calendar_of(int64_t seconds)
{
    int64_t days = seconds / DAY_S - (seconds % DAY_S < 0);
    int clock = (int)(seconds - days * DAY_S), year = (int)(1968 + days * 400 / 146097), month = 1;
    while (days_of(year + 1, 1, 1) <= days) year++;
    while (month < 12 && days_of(year, month + 1, 1) <= days) month++;
    int day = (int)(days - days_of(year, month, 1)) + 1;
    return (struct calendar){year, month, day, clock / 3600, clock / 60 % 60, clock % 60};
}
