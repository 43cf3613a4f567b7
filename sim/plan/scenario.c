/* See scenario.h. */
#include "sim/plan/scenario.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

[[noreturn]] static void refuse(const struct scenario *scenario, int number, const char *problem)
{
    fprintf(stderr, "weft-sim: %s:%d: %s\n", scenario->path, number, problem);
    exit(2);
}

/* `option` goes before each word, unless it is NULL. */
static void add_words(struct scenario *scenario, int number, char *text, char *option)
{
    for (char *word = strtok(text, " \t"); word; word = strtok(NULL, " \t")) {
        if (scenario->word_count > SCENARIO_WORDS_MAX - 3) refuse(scenario, number, "too many options");
        if (option) scenario->words[scenario->word_count++] = option;
        scenario->words[scenario->word_count++] = strdup(word);
    }
}

static bool begins_with(const char *line, const char *word)
{
    return strcspn(line, " \t") == strlen(word) && !strncmp(line, word, strlen(word));
}

static void take_line(struct scenario *scenario, int number, char *line)
{
    if (!strncmp(line, "\xef\xbb\xbf", 3)) line += 3;
    line += strspn(line, " \t");
    line[strcspn(line, "#\r\n")] = 0;
    if (begins_with(line, "options")) {
        add_words(scenario, number, line + strlen("options"), NULL);
    } else if (begins_with(line, "set")) {
        add_words(scenario, number, line + strlen("set"), "--set");
    } else if (*line && !begins_with(line, "catches")) {
        if (scenario->script.count == SCRIPT_LINES_MAX) refuse(scenario, number, "too many lines");
        scenario->line_numbers[scenario->script.count] = number;
        scenario->script.lines[scenario->script.count++] = strdup(line);
    }
}

void scenario_read(struct scenario *scenario, const char *path)
{
    FILE *file = fopen(path, "r");
    char *line = NULL;
    size_t room = 0;
    *scenario = (struct scenario){.path = path, .words = {"weft-sim"}, .word_count = 1};
    if (!file) refuse(scenario, 1, strerror(errno));
    for (ssize_t len, number = 1; (len = getline(&line, &room, file)) >= 0; number++) {
        if (memchr(line, 0, (size_t)len)) refuse(scenario, (int)number, "not text; save it as UTF-8");
        take_line(scenario, (int)number, line);
    }
    if (ferror(file)) refuse(scenario, 1, strerror(errno));
    free(line);
    fclose(file);
    if (scenario->word_count == 1) refuse(scenario, 1, "it needs a line such as \"options --plain\"");
}

void scenario_check(const struct scenario *scenario, bool has_apps)
{
    for (int i = 0; i < scenario->script.count; i++) {
        const char *problem = faults_check(scenario->script.lines[i], has_apps);
        if (problem) refuse(scenario, scenario->line_numbers[i], problem);
    }
}
