/* Bytes over messages. See flow.h. */
#include "maelstrom/flow.h"

#include <string.h>

#include "base/check.h"

static const char digits[] = "0123456789abcdef";

static json_t *to_hex(const struct bytes *bytes, size_t from, size_t end)
{
    char text[2 * FLOW_WINDOW] = "";
    size_t len = 0;
    CHECK(end - from <= FLOW_WINDOW);
    for (size_t i = from; i < end; i++) {
        text[len++] = digits[(uint8_t)bytes->ptr[i] >> 4];
        text[len++] = digits[bytes->ptr[i] & 15];
    }
    return json_stringn(text, len);
}

static uint8_t from_hex(const char *two)
{
    return (uint8_t)((strchr(digits, two[0]) - digits) << 4 | (strchr(digits, two[1]) - digits));
}

static size_t tellable(const struct flow *f)
{
    return f->out.len < FLOW_WINDOW ? f->out.len : FLOW_WINDOW;
}

int64_t flow_due_us(const struct flow *f)
{
    if (f->told < tellable(f)) return f->told_us + FLOW_GATHER_US;
    if (f->owes_word) return f->told_us + FLOW_CONFIRM_US;
    return f->told ? f->waits_us + FLOW_AGAIN_US : INT64_MAX;
}

json_t *flow_tell(struct flow *f, int64_t now_us)
{
    if (now_us < flow_due_us(f)) return NULL;
    size_t from = now_us < f->waits_us + FLOW_AGAIN_US ? f->told : 0;
    if (from == 0) f->waits_us = now_us;
    f->told = tellable(f);
    f->told_us = now_us;
    f->owes_word = false;
    json_t *body = json_pack("{s:I, s:o, s:I}", "at", (json_int_t)f->confirmed + (json_int_t)from, "data",
                             to_hex(&f->out, from, f->told), "has", (json_int_t)f->read);
    CHECK(body != NULL);
    return body;
}

bool flow_hear(struct flow *f, const json_t *body, int64_t now_us)
{
    const char *hex = json_string_value(json_object_get(body, "data"));
    int64_t at = json_integer_value(json_object_get(body, "at"));
    int64_t has = json_integer_value(json_object_get(body, "has"));
    if (!hex || hex[strspn(hex, digits)] || strlen(hex) % 2) return false;
    int64_t len = (int64_t)strlen(hex) / 2;
    if (at < 0 || at > f->read + FLOW_WINDOW - len || has > f->confirmed + (int64_t)f->told) return false;
    if (has > f->confirmed) {
        bytes_drop(&f->out, (size_t)(has - f->confirmed));
        f->told -= (size_t)(has - f->confirmed);
        f->confirmed = has;
        f->waits_us = now_us;
    }
    for (int64_t i = at > f->read ? at : f->read; i < at + len; i++) {
        f->in[i % FLOW_WINDOW] = from_hex(hex + 2 * (i - at));
        f->is_in[i % FLOW_WINDOW] = true;
    }
    f->owes_word |= len > 0;
    return true;
}

void flow_read(struct flow *f, struct bytes *to)
{
    for (; f->is_in[f->read % FLOW_WINDOW]; f->read++) {
        bytes_add(to, &f->in[f->read % FLOW_WINDOW], 1);
        f->is_in[f->read % FLOW_WINDOW] = false;
        f->owes_word = true;
    }
}
