/* weft-admin: an operator's procedures as commands (docs/reference/weft-admin.md).
 *
 * It stores nothing. Each command reads from the servers how far an earlier run has come.
 * Tests: test/blackbox/admin/admin_test.py, test/blackbox/admin/admin_migrate_test.py. */
#include "base/check.h"
#include "base/version.h"
#include "tools/admin/commands.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

static const struct command {
    const char *name, *argument, *help;
    void (*run)(void);
} commands[] = {
    {"status", "", "show the members, any load, and what DOCTOR finds", admin_status},
    {"migrate", "SOURCE", "take over from a Redis or Valkey, at HOST:PORT or a URL", admin_migrate},
    {"backup", "FILE", "write all data to an RDB file, or with - to stdout", admin_backup},
    {"restore", "FILE", "replace all data with an RDB file, stdin (-) or the archive", admin_restore},
    {"remove", "NODE-ID", "take a member out of the cluster, and stop it", admin_remove},
    {"rotate-secret", "", "change cluster-secret on all members", admin_rotate_secret},
};

static void print_help(void)
{
    puts("Usage: weft-admin [OPTION]... COMMAND [ARGUMENT] [OPTION]...\n"
         "       weft-admin --help | --version\n\nCommands:");
    for (const struct command *command = commands; command < commands + ARRAY_LEN(commands); command++)
        printf("  %-24s  %s\n", format("%s %s", command->name, command->argument), command->help);
    options_print();
}

[[noreturn]] static void run_command(void)
{
    for (const struct command *command = commands; command < commands + ARRAY_LEN(commands); command++) {
        if (!same(command->name, options.command)) continue;
        if (options.argument && !*command->argument) fail_usage("%s takes no argument", command->name);
        command->run();
        run_end(EXIT_SUCCESS);
    }
    fail_usage("unknown command '%s'", options.command);
}

int main(int argc, char **argv)
{
    run_begin();
    options_parse(argc, argv);
    if (same(options.command, "--help"))
        print_help();
    else if (same(options.command, "--version"))
        puts("weft-admin " WEFT_VERSION);
    else
        run_command();
    return EXIT_SUCCESS;
}
