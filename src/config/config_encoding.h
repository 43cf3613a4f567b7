/* Text files as editors and shells save them: byte-order marks, UTF-16, and the line ends of every system.
 * Configuration files, ACL files and secret files are all read through here. Pure, any thread.
 * Tests: test/unit/config/config_encoding_test.c. */
#ifndef WEFT_CONFIG_CONFIG_ENCODING_H
#define WEFT_CONFIG_CONFIG_ENCODING_H

#include "config/config.h"

/* Appends the text of a file to `out`, without its byte-order mark. UTF-16 is converted to UTF-8; anything
 * else is copied unchanged. Returns NULL, or why the file cannot be read and what to do. */
const char *config_decode(struct slice file, struct config_text *out);

struct config_lines {
    struct slice rest;
    int number;   /* of the line returned last, from 1 */
    bool cr_ends; /* the file uses a lone CR as its line end */
};
struct config_lines config_lines_of(struct slice text);
/* The next line without the blanks around it, and without a byte-order mark left by joining files. */
bool config_lines_next(struct config_lines *lines, struct slice *line);

struct slice config_trim_line_ends(struct slice text); /* CR and LF at its end */
/* The same, but a secret that has nothing else stays as it is: an empty one would protect nothing. */
struct slice config_trim_secret(struct slice secret);

/* Names a character that the secret probably has by accident, such as "a line break". NULL: it has none. */
const char *config_invisible_character(struct slice text);

#endif
