/* See definition.h. */
#include "search/index/definition.h"

#include <stdlib.h>

#include "base/hash.h"
#include "store/rdb/rdb_index.h"

/* False: no memory. */
static bool compile(struct definition *self)
{
    if (!search_copy(&self->arena, &self->code)) return false;
    self->words = index_definition_read(self->code, &self->word_count);
    if (!self->words) return false;
    self->digest = hash_bytes(self->code.ptr, self->code.len, 0);
    self->name = self->words[1];
    self->is_alias = slice_equal(self->words[0], SLICE(INDEX_ALIAS));
    if (self->is_alias) {
        self->target = self->words[2];
        return true;
    }
    struct search_args args = {self->words + 1, self->words + self->word_count, &self->problem};
    return schema_parse(&self->schema, &args, &self->arena) || strncmp(self->problem.text, "OOM", 3) != 0;
}

struct definition *definition_create(struct slice code)
{
    struct definition *definition = calloc(1, sizeof *definition);
    if (!definition) return NULL;
    definition->references = 1;
    definition->code = code;
    if (compile(definition)) return definition;
    definition_release(definition);
    return NULL;
}

struct definition *definition_retain(struct definition *definition)
{
    atomic_fetch_add(&definition->references, 1);
    return definition;
}

void definition_release(struct definition *definition)
{
    if (!definition || atomic_fetch_sub(&definition->references, 1) > 1) return;
    free(definition->words);
    search_arena_free(&definition->arena);
    free(definition);
}
