/* See answer.h. */
#include "sim/workload/answer.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/number.h"
#include "sim/model/value.h"

uint64_t answer_number(struct slice text)
{
    uint64_t number = 0;
    return number_parse_u64(text.ptr, text.len, &number) ? number : 0;
}

struct answer answer_parse(struct slice bytes)
{
    struct value_arena arena = {0};
    struct answer answer = {0};
    const struct value_parsed parsed = value_parse(&arena, bytes.ptr, bytes.len);
    if (parsed.status == VALUE_INVALID) answer = (struct answer){.text = bytes, .is_error = true};
    if (parsed.status == VALUE_COMPLETE) {
        const bool is_array = parsed.value->kind == VALUE_ARRAY;
        const struct value *items = is_array ? parsed.value->items : parsed.value;
        answer.text = (struct slice){bytes.ptr, parsed.consumed};
        answer.is_push = parsed.value->kind == VALUE_PUSH || answer_is(&answer, "*3\r\n$7\r\nmessage\r\n");
        answer.count = is_array ? parsed.value->count : 1;
        answer.numbers = calloc(answer.count + 1, sizeof *answer.numbers);
        CHECK(answer.numbers);
        for (size_t i = 0; i < answer.count; i++) {
            answer.is_error |= value_is_error(&items[i]);
            if (items[i].kind == VALUE_INTEGER) answer.numbers[i] = (uint64_t)items[i].integer;
            if (items[i].kind == VALUE_BULK) answer.numbers[i] = answer_number(items[i].text);
        }
    }
    value_arena_free(&arena);
    return answer;
}

char *answer_append_text(char *text, size_t size, struct slice bytes)
{
    const size_t len = strlen(text);
    if (len + 16 > size) return text;
    text[len] = ' ';
    value_print_bytes(bytes, 90, text + len + 1, size - len - 1);
    return text;
}
