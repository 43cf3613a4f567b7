/* The settings of a run with applications (settings.def), and the pairs of features that they reach. */
#ifndef WEFT_SIM_PLAN_SETTINGS_H
#define WEFT_SIM_PLAN_SETTINGS_H

#include <stddef.h>
#include <stdint.h>

#define SETTINGS_TEXT_MAX 2048
#define FEATURES_MAX      32

enum { HOME_NONE, HOME_SOME, HOME_ALL };
enum { PATTERNS_BY_FILE, PATTERNS_BY_COMMAND, PATTERNS_BY_COMMAND_ONLY };
enum { BACKUPS_NONE, BACKUPS_SYNC, BACKUPS_SAVE_RDB, BACKUPS_SLOW };
enum { READS_NONE, READS_AT_HOME, READS_REPLICAS };
enum { REPEATS_NONE, REPEATS_IMPORT, REPEATS_MOVE, REPEATS_RESTORE };
enum {
    RENAMES_STEADY = 1,
    RENAMES_RESTART,
    RENAMES_REJOIN,
    RENAMES_ENDLESS,
    RENAMES_THIRD,
    RENAMES_LARGE,
    RENAMES_BULKY
};
enum { ONLY_FAULTS, ONLY_MOVES, ONLY_RESTARTS }; /* `theme` */

struct settings {
#define X(name, values, choices, meaning) int name;
#include "sim/plan/settings.def"
#undef X
};

struct preset {
    const char *name;
    const char *choices; /* as for --set; the other settings are plain. NULL: those of settings.def */
    const char *full;    /* what --full adds */
};

struct plan;
struct plan_options;

const struct preset *preset_find(const char *name);
/* `text` has words such as "nodes=3,5-7". Returns NULL, or what is wrong, in `problem`. */
const char *settings_check(const char *text, char *problem, size_t size);
void settings_draw(struct plan *plan, const struct plan_options *options);
void settings_describe(const struct settings *settings, char text[SETTINGS_TEXT_MAX]); /* unless plain */
void settings_print_help(void);

/* For each feature, a bit for each that some run has had beside it. */
struct feature_pairs {
    uint32_t with[FEATURES_MAX];
};

void feature_pairs_add(struct feature_pairs *pairs, const struct settings *settings);
void feature_pairs_print(const struct feature_pairs *pairs);

#endif
