/* The quoting rules that inline requests and configuration lines share (resp_split_words). */
#ifndef WEFT_RESP_WORDS_H
#define WEFT_RESP_WORDS_H

/* Unquotes the word at *at into `out`, and returns its end there. A quote may begin within a word, and the
 * closing one must be its last byte. NULL: the quotes are unbalanced. */
char *resp_unquote_word(const char **at, const char *end, bool ends_at_nul, char *out);

#endif
