/* rename-command: finds a command by the name that the configuration has given it. */
#include "command/command.h"
#include "config/config_text.h"

/* Each rename took a name away and gave another; going back, the newest first, leads to the table's name. */
static __attribute__((noinline)) const struct command *resolve_by_new_names(const struct config *config,
                                                                            const struct slice *argv,
                                                                            size_t argc,
                                                                            const struct command **container)
{
    struct slice words[2] = {argv[0], argc > 1 ? argv[1] : (struct slice){"", 0}};
    for (size_t i = config->rename_count; i-- > 0;) {
        const struct config_rename *rename = &config->renames[i];
        if (rename->to.len && slice_is_word(words[0], rename->to.ptr)) {
            words[0] = (struct slice){rename->from.ptr, rename->from.len};
        } else if (slice_is_word(words[0], rename->from.ptr)) {
            *container = NULL;
            return NULL;
        }
    }
    return command_resolve(words, argc < 2 ? argc : 2, container);
}

const struct command *command_resolve_renamed(const struct config *config, const struct slice *argv,
                                              size_t argc, const struct command **container)
{
    if (LIKELY(config->rename_count == 0)) return command_resolve(argv, argc, container);
    return resolve_by_new_names(config, argv, argc, container);
}
