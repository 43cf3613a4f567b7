/* What to tell the operator when a data file cannot be written. Pure; the strings are static.
 * Tests: test/blackbox/persistence/data_directory_test.py. */
#ifndef WEFT_PERSIST_WAL_FAILURE_H
#define WEFT_PERSIST_WAL_FAILURE_H

struct log_failure {
    const char *remedy;  /* for the server log: a sentence without its full stop */
    const char *misconf; /* the error reply to writes, while the WAL cannot be written */
};

/* `error` is -errno. */
struct log_failure log_failure_of(int error);

#endif
