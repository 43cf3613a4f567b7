/* Regular expressions in filters, with PCRE2. Its match limit restarts at each position of each string, so
 * a callout before every item of the pattern also charges the path's budget. See internal.h. */
#include <stdlib.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "json/path/internal.h"

#define PATTERN_MAX     4096U
#define PARENTHESES_MAX 64U
#define LOOKBEHIND_MAX  64U
#define HEAP_MAX_KIB    (16U << 10)
#define MATCH_CALLS_MAX 100000000U
#define COMPILE_WORK    8U      /* for each byte of a pattern */
#define WIDE_RANGE_WORK 200000U /* to find the other case of up to a million characters */

struct path_regexes {
    pcre2_compile_context *compiling;
    pcre2_match_context *matching;
    pcre2_match_data *data;
    struct regex {
        struct buffer pattern;
        pcre2_code *code; /* NULL: the pattern is invalid */
    } all[PATH_REGEXES_MAX];
};

void path_regexes_free(struct path_regexes *regexes)
{
    for (size_t i = 0; i < PATH_REGEXES_MAX; i++) {
        if (!regexes->all[i].pattern.begin) continue;
        buffer_free(&regexes->all[i].pattern);
        pcre2_code_free(regexes->all[i].code);
    }
    pcre2_match_data_free(regexes->data);
    pcre2_match_context_free(regexes->matching);
    pcre2_compile_context_free(regexes->compiling);
    free(regexes);
}

static struct path_regexes *create_regexes(void)
{
    struct path_regexes *regexes = calloc(1, sizeof *regexes);
    if (!regexes) return NULL;
    regexes->compiling = pcre2_compile_context_create(NULL);
    regexes->matching = pcre2_match_context_create(NULL);
    regexes->data = pcre2_match_data_create(1, NULL);
    if (!regexes->compiling || !regexes->matching || !regexes->data) {
        path_regexes_free(regexes);
        return NULL;
    }
    pcre2_set_newline(regexes->compiling, PCRE2_NEWLINE_LF);
    pcre2_set_max_pattern_length(regexes->compiling, PATTERN_MAX);
    pcre2_set_parens_nest_limit(regexes->compiling, PARENTHESES_MAX);
    pcre2_set_heap_limit(regexes->matching, HEAP_MAX_KIB);
    pcre2_set_match_limit(regexes->matching, MATCH_CALLS_MAX);
    return regexes;
}

/* An upper estimate. Wide ranges are slow to compile after (?i). */
static uint64_t compile_work(struct slice pattern)
{
    uint64_t work = pattern.len * COMPILE_WORK;
    const char *at = memmem(pattern.ptr, pattern.len, "(?", 2), *end = pattern.ptr + pattern.len;
    for (; at && end - at > 2; at++)
        if (*at == '-' && (at[1] == '\\' ? strchr("xoNQE", at[2]) || at[2] & 0x80 : (uint8_t)at[1] >= 0xe0))
            work += WIDE_RANGE_WORK;
    return work;
}

static bool compile(struct path_run *run, const struct path_term *term, struct slice pattern,
                    struct regex *regex)
{
    const uint32_t options = PCRE2_UTF | PCRE2_UCP | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C |
                             PCRE2_AUTO_CALLOUT |
                             (term->op == TERM_MATCH ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0);
    int error;
    size_t offset, bytes = 0;
    /* The callout would not see their work. RedisJSON has neither. */
    PCRE2_UCHAR cause[96] = "backreferences and long lookbehinds are not supported";
    uint32_t references = 0, lookbehind = 0;
    regex->code = pcre2_compile((PCRE2_SPTR)pattern.ptr, pattern.len, options, &error, &offset,
                                run->path->regexes->compiling);
    if (regex->code) {
        pcre2_pattern_info(regex->code, PCRE2_INFO_SIZE, &bytes);
        pcre2_pattern_info(regex->code, PCRE2_INFO_BACKREFMAX, &references);
        pcre2_pattern_info(regex->code, PCRE2_INFO_MAXLOOKBEHIND, &lookbehind);
        const bool is_affordable = path_spend(run, bytes / PATH_DECODED_BYTES);
        if (!references && lookbehind <= LOOKBEHIND_MAX) return is_affordable;
        pcre2_code_free(regex->code);
        regex->code = NULL;
    } else if (error == PCRE2_ERROR_HEAP_FAILED) {
        buffer_clear(&regex->pattern);
        return path_fail_memory(run->path);
    } else {
        pcre2_get_error_message(error, cause, sizeof cause);
    }
    if (term->operands->next->op != TERM_LITERAL) return false;
    return path_fail(run->path, "invalid regular expression in JSON path: %s", (const char *)cause);
}

bool path_regex_prepare(struct path_run *run, const struct path_term *term, struct slice pattern)
{
    struct json_path *path = run->path;
    if (!path->regexes) path->regexes = create_regexes();
    if (!path->regexes) return path_fail_memory(path);
    struct regex *regex = &path->regexes->all[term->regex];
    if (regex->code && term->operands->next->op == TERM_LITERAL) return true;
    const struct slice bytes = path_unquote(run, pattern, 0);
    const size_t len = bytes.len > PATTERN_MAX ? PATTERN_MAX + 1 : bytes.len; /* enough to be refused */
    /* The copy ends in a NUL. */
    if (buffer_len(&regex->pattern) == len + 1 && !memcmp(regex->pattern.begin, bytes.ptr, len))
        return regex->code;
    if (!path_spend(run, compile_work((struct slice){bytes.ptr, len}))) return false;
    pcre2_code_free(regex->code);
    regex->code = NULL;
    buffer_clear(&regex->pattern);
    if (!buffer_room(&regex->pattern, len + 1)) return path_fail_memory(path);
    buffer_append(&regex->pattern, bytes.ptr, len);
    buffer_append(&regex->pattern, "", 1);
    return compile(run, term, (struct slice){bytes.ptr, len}, regex);
}

struct progress {
    struct path_run *run;
    const char *pattern;
    size_t position, weight; /* of the previous item */
};

static int charge_item(pcre2_callout_block *block, void *context)
{
    struct progress *progress = context;
    const size_t position = block->current_position, rest = block->subject_length - position;
    size_t bytes = position > progress->position ? (position - progress->position) * progress->weight : 0;
    progress->position = position;
    progress->weight = 1 + block->next_item_length / 32; /* a long class is searched for each character */
    /* An item such as a{5000} can read that far and fail without moving. */
    const char *item = progress->pattern + block->pattern_position;
    const char *brace = block->next_item_length > 5 ? memrchr(item, '{', block->next_item_length) : NULL;
    const size_t repeats = brace ? strtoul(brace + 1, NULL, 10) : 0;
    bytes += (repeats < rest ? repeats : rest) * progress->weight;
    return path_spend(progress->run, progress->weight + (bytes + block->capture_top) / PATH_DECODED_BYTES)
               ? 0
               : PCRE2_ERROR_CALLOUT;
}

bool path_regex_matches(struct path_run *run, const struct path_term *term, struct slice subject)
{
    const struct path_regexes *regexes = run->path->regexes;
    const struct regex *regex = &regexes->all[term->regex];
    const struct slice bytes = path_unquote(run, subject, 0);
    struct progress progress = {.run = run, .pattern = regex->pattern.begin};
    pcre2_set_callout(regexes->matching, charge_item, &progress);
    const int result =
        pcre2_match(regex->code, (PCRE2_SPTR)bytes.ptr, bytes.len, 0, 0, regexes->data, regexes->matching);
    if (result >= 0 || result == PCRE2_ERROR_NOMATCH) return result >= 0;
    if (result == PCRE2_ERROR_NOMEMORY) return path_fail_memory(run->path);
    return path_fail(run->path, "JSON path takes too much work: a regular expression backtracks too far");
}
