/* Random JSON values, paths and commands, for the generator of store_node.h. */
#ifndef WEFT_TEST_RANDOM_DOCUMENTS_H
#define WEFT_TEST_RANDOM_DOCUMENTS_H

#include <stdio.h>

#include "base/prng.h"
#include "types/limits.h"

/* From this seed on, histories are mostly about documents and Bloom filters. */
#define DOCUMENT_SEEDS 1000000

/* In two of three such seeds, small values take the ways of large ones. No such value may be stored yet. */
static inline void choose_document_limits(uint64_t seed)
{
#ifdef WEFT_SIM
    static bool are_small;
    const uint64_t choice = seed < DOCUMENT_SEEDS ? 0 : seed % 3;
    if (!choice && !are_small) return;
    are_small = choice > 0;
    type_limits_chosen.json_text_bytes = (uint32_t[]){LIMIT_MOST(json_text_bytes), 8, 30}[choice];
    type_limits_chosen.json_members = choice ? 2 : LIMIT_MOST(json_members);
    type_limits_chosen.bloom_block = choice ? 8 : LIMIT_MOST(bloom_block);
#endif
}

#define RANDOM_JSON_MAX 200 /* bytes of a value of depth 2 */

/* Names and strings have one letter. Returns the end of the text. */
static inline char *random_json(struct prng *prng, unsigned depth, char *at)
{
    const unsigned kind = (unsigned)prng_below(prng, depth ? 9 : 4), dice = (unsigned)prng_below(prng, 100);
    if (kind < 2) return at + sprintf(at, "%u", dice);
    if (kind < 4) return at + (dice < 20 ? sprintf(at, "null") : sprintf(at, "\"%c\"", 'a' + dice % 26));
    *at++ = kind % 2 ? '{' : '[';
    for (unsigned i = 0; i < dice % 5; i++) {
        if (i) *at++ = ',';
        if (kind % 2) at += sprintf(at, "\"%c\":", 'a' + (dice / 5 + i) % 4);
        at = random_json(prng, depth - 1, at);
    }
    return at + sprintf(at, "%c", kind % 2 ? '}' : ']');
}

static inline const char *random_json_path(struct prng *prng)
{
    static const char *const paths[] = {"$.a",     "$.b",    "$.c",   "$.d",   "$.*",   "$.a[0]",
                                        "$.a[-1]", "$.a[1]", "$.b.a", "$.b.d", "$.*.*", "$.a[1].*",
                                        "$..b",    "$..[2]", "$.a",   "$.b.e"};
    return paths[prng_below(prng, sizeof paths / sizeof *paths)];
}

/* "$j" is a value, and "$q" a path. The keys are those of hashes and sets, so that the types meet. */
static const char *const document_writes[] = {
    ("JSON.SET $H $ {\"a\":[1,{\"a\":2,\"b\":\"x\"},[3]],\"b\":{\"a\":[],\"b\":0.1,\"c\":true},\"c\":\"s\"} "
     "NX"),
    "JSON.SET $H $ {\"a\":[[1,2,3],[4],5,6,7,8,9,10,11,12,13,14,15,16,17,18],\"b\":{\"a\":7},\"d\":1} NX",
    "JSON.SET $H $ {\"a\":[0,[\"t\"]],\"b\":{},\"c\":5} ?NX",
    "JSON.SET $H $q $j",
    "JSON.SET $H $q $j",
    "JSON.SET $H $q $j",
    "JSON.MSET $H $q $j $H $q $j",
    "JSON.MERGE $H $q $j",
    "JSON.DEL $H $q",
    "JSON.CLEAR $H $q",
    "JSON.TOGGLE $H $q",
    "JSON.NUMINCRBY $H $q $x",
    "JSON.NUMINCRBY $H $..* $f",
    "JSON.STRAPPEND $H $..* \"p\"",
    "JSON.ARRAPPEND $H $q $j $j",
    "JSON.ARRAPPEND $H $.a $j",
    "JSON.ARRINSERT $H $q 0 $j",
    "JSON.ARRINSERT $H $.a 1 $j",
    "JSON.ARRPOP $H $q $x",
    "JSON.ARRTRIM $H $q 1 $n",
    "BF.INSERT $T CAPACITY 3 ITEMS $n $n $m",
    "BF.MADD $T $ms",
    "BF.ADD $T $n",
};

#endif
