/* The state of one config_load(), shared by the files that implement it. Internal to src/config. */
#ifndef WEFT_CONFIG_CONFIG_LOAD_H
#define WEFT_CONFIG_CONFIG_LOAD_H

#include "config/config_table.h"

/* Where a `user` line stands. Of two lines for one user, the later source in this list wins. */
enum config_source {
    CONFIG_SOURCE_INCLUDE,
    CONFIG_SOURCE_FILE,
    CONFIG_SOURCE_STDIN,
    CONFIG_SOURCE_VARIABLE,
    CONFIG_SOURCE_COMMAND_LINE,
};

struct load {
    struct config *config;
    const struct config_loader *loader;
    char *const *environment; /* may be NULL */
    char *fatal;
    char reason[CONFIG_ERROR_MAX];
    int depth, files;
    enum config_source source;
    bool save_seen;
    bool is_noted;        /* the line follows its CONFIG_REWRITE_NOTE */
    bool in_environment;  /* a variable is being followed, or a file that one includes */
    size_t idle_defaults; /* idle directives that the configuration gives, each at its default */
    bool is_given[CONFIG_ROWS_MAX];
    struct config_declaration *declarations; /* of users */
    size_t declaration_count;
};

/* ---- config_file.c ---- */
void config_load_warn(const struct load *load, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sets a directive as a variable does. False: load->reason says why not. */
bool config_load_set(struct load *load, const char *directive, struct slice value);
/* Likewise, as a line of the present source does. */
bool config_load_apply(struct load *load, const struct config_row *row, struct slice value);
/* Puts load->reason into load->fatal, as the fault of a variable. Returns false. */
bool config_load_fail_variable(struct load *load, struct slice name);

/* ---- config_hint.c: add the likely cause to load->reason ---- */
struct config_words;
void config_hint_line(struct load *load, struct slice line, const struct config_words *words);
void config_hint_value(struct load *load);

/* ---- config_modules.c ---- */
/* The words after `loadmodule`. False: load->reason says why not. */
bool config_module_load(struct load *load, const struct slice *words, size_t count);
const struct config_row *config_module_find_argument(struct slice name); /* of a Bloom module; or NULL */
const struct config_row *
config_row_find_in_file(struct slice name);      /* also by a Valkey module's name for it */
bool config_module_owns(struct slice directive); /* one without a row that is ignored, and no error */

/* ---- config_users.c ---- */
/* Checks and remembers the words after `user`. False: load->reason says why not. */
bool config_users_declare(struct load *load, const struct slice *words, size_t count);
/* Fills config->users once every directive is known. False: load->fatal says why not. */
bool config_users_resolve(struct load *load);
void config_users_free(struct load *load);

/* ---- config_redis_rust.c; false: load->fatal says why ---- */
#define CONFIG_REDIS_RUST_OPT_IN "WEFT_REDIS_RUST_ENV"
/* Before the WEFT_* variables, which override these. */
bool config_redis_rust_read(struct load *load);
/* After the command line: what depends on the final values. */
bool config_redis_rust_finish(struct load *load);

/* ---- config_topology.c ---- */
/* Sets the topology's defaults once every directive is known. False: load->fatal says why not. */
bool config_topology_apply(struct load *load);

/* ---- config_audit.c ---- */
/* Warns of every password or TLS setting that will not do what it seems to. Last of all. */
void config_audit(const struct load *load);

#endif
