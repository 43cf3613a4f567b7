/* LZF, the compression of strings in Redis's serialised values (the format of Marc Lehmann's liblzf).
 *
 *   000LLLLL  <L + 1 literal bytes>
 *   LLLooooo oooooooo             L + 2 bytes from `o + 1` bytes back, L in 1..6
 *   111ooooo LLLLLLLL oooooooo    L + 9 bytes
 *
 * Pure, any thread. Tests: test/unit/persist/rdb_test.c, test/fuzz/rdb_fuzz.c. */
#ifndef WEFT_BASE_LZF_H
#define WEFT_BASE_LZF_H

#include <stddef.h>
#include <stdint.h>
#include <stdbool.h>

/* How long the input decompresses to; SIZE_MAX if it is no LZF. Costs one step per control byte, no memory.
 */
size_t lzf_decompressed_len(const uint8_t *in, size_t len);
/* `out` has room for exactly `out_len`; false unless the input is LZF of that length. */
bool lzf_decompress(const uint8_t *in, size_t len, uint8_t *out, size_t out_len);
/* The compressed length, or 0 if that would exceed `out_max`. Needs 16 KiB of stack. */
size_t lzf_compress(const uint8_t *in, size_t len, uint8_t *out, size_t out_max);

#define LZF_WINDOW    8192 /* how far back a match may begin */
#define LZF_MATCH_MAX 264  /* no byte of input yields more */

/* Decompresses input that is cut anywhere. All zeros at first. */
struct lzf_stream {
    size_t done; /* bytes of output */
    size_t literals_left, control_len;
    uint8_t control[3];
};
/* `out` is the start of the whole output. False: the input is not LZF, or yields more than `out_len`. */
bool lzf_stream_take(struct lzf_stream *stream, const uint8_t *in, size_t len, uint8_t *out, size_t out_len);

#endif
