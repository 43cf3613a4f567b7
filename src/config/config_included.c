/* See config_included.h. */
#include "config/config_included.h"

#include "config/config_encoding.h"
#include "config/config_table.h"
#include "config/config_text.h"

void config_included_resolve(struct config *config, const char *directory)
{
    struct config_text paths;
    config_text_init(&paths);
    for (const char *at = config->included_files.ptr; *at; at = strchr(at, '\n') + 1) {
        if (*at != '/') config_text_format(&paths, "%s/", directory);
        config_text_append(&paths, (struct slice){at, strcspn(at, "\n") + 1});
    }
    config_text_share(&config->included_files, &paths);
    config_text_free(&paths);
}

static bool read_line(struct config *found, struct slice line)
{
    struct config_words words;
    char reason[CONFIG_ERROR_MAX];
    if (!config_words_split(line, &words)) return !words.no_memory;
    const struct config_row *row = words.count == 2 ? config_row_find(words.items[0]) : NULL;
    const bool is_secret = row && row->flags & CONFIG_FLAG_SENSITIVE;
    const bool is_set = is_secret && config_row_set(found, row, words.items + 1, 1, reason);
    if (is_set) found->from_include[row - config_rows] = true;
    config_words_free(&words);
    return !is_secret || is_set || strcmp(reason, CONFIG_NO_MEMORY) != 0;
}

bool config_included_read(struct config *found, struct slice text)
{
    struct config_text decoded;
    config_text_init_fallible(&decoded);
    const bool is_text = !config_decode(text, &decoded);
    bool has_memory = !config_text_failed(&decoded);
    struct config_lines lines = config_lines_of(config_text_slice(&decoded));
    for (struct slice line; is_text && has_memory && config_lines_next(&lines, &line);)
        has_memory = read_line(found, line);
    config_text_free(&decoded);
    return has_memory;
}

void config_included_mark(struct config *config, const struct config *found)
{
    for (size_t i = 0; i < config_row_count; i++) {
        struct config_text value;
        if (!found->from_include[i]) continue;
        config_get_one(found, config_slice(config_rows[i].name), &value);
        config->from_include[i] |= config_row_has_value(config, &config_rows[i], config_text_slice(&value));
        config_text_free(&value);
    }
}
