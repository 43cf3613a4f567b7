/* Output, confirmation, signals and the exit status. */
#include "tools/admin/run.h"

#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "tools/admin/options.h"

static volatile sig_atomic_t was_signalled;
static struct {
    json_t *result;
    void (*undo)(void *);
    void *context;
    int64_t printed_ms;
    bool has_failed, shows_progress;
} run;

static void note_signal(int number)
{
    was_signalled = 1;
}

void run_begin(void)
{
    struct sigaction action = {.sa_handler = note_signal, .sa_flags = SA_RESETHAND};
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    action.sa_flags = 0; /* a terminal that closes can send two hangups */
    if (signal(SIGHUP, SIG_IGN) != SIG_IGN) sigaction(SIGHUP, &action, NULL);
    signal(SIGPIPE, SIG_IGN);
    run.result = keep(json_pack("{s:b, s:[], s:[]}", "ok", false, "plan", "warnings"));
    run.printed_ms = now_ms();
}

json_t *run_result(void)
{
    return run.result;
}

/* Servers quote names of keys and users. Those must not control the terminal, or make the JSON invalid. */
static const char *printable(const char *text)
{
    const bool is_utf8 = keep(json_string(text));
    char *copy = strdup(text);
    if (!copy) return "";
    for (unsigned char *at = (unsigned char *)copy; *at; at++) {
        if (at[0] == 0xc2 && at[1] >= 0x80 && at[1] < 0xa0) at[0] = at[1] = '?'; /* C1 controls */
        if (*at < ' ' || *at == 0x7f || (*at > 0x7f && !is_utf8)) *at = '?';
    }
    text = format("%s", copy);
    free(copy);
    return text;
}

static void make_printable(json_t *value)
{
    if (json_is_string(value)) json_string_set(value, printable(text_of(value)));
    for (size_t i = 0; i < json_array_size(value); i++) make_printable(json_array_get(value, i));
    for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at))
        make_printable(json_object_iter_value(at));
}

static void clear_progress(void)
{
    if (run.shows_progress) fputs("\r\033[K", stderr);
    run.shows_progress = false;
}

static void print_line(FILE *out, const char *prefix, const char *text)
{
    clear_progress();
    fprintf(out, "%s%s\n", prefix, printable(text));
    fflush(out);
    run.printed_ms = now_ms();
}

void run_end(int status)
{
    clear_progress();
    if (options.json) {
        json_object_set_new(run.result, "ok", json_boolean(status == EXIT_SUCCESS));
        make_printable(run.result);
        json_dumpf(run.result, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    exit(status);
}

void run_on_failure(void (*undo)(void *), void *context)
{
    run.undo = undo;
    run.context = context;
}

#define FORMATTED(pattern)                                                                                   \
    ({                                                                                                       \
        va_list arguments;                                                                                   \
        va_start(arguments, pattern);                                                                        \
        const char *formatted = format_list(pattern, arguments);                                             \
        va_end(arguments);                                                                                   \
        formatted;                                                                                           \
    })

[[noreturn]] static void end_with_error(int status, const char *text)
{
    const bool is_first = !run.has_failed;
    run.has_failed = true;
    print_line(stderr, is_first ? "weft-admin: " : "weft-admin: could not undo its changes: ", text);
    put_text(run.result, is_first ? "error" : "undo_error", text);
    if (is_first && run.undo) run.undo(run.context);
    run_end(status);
}

void fail(const char *pattern, ...)
{
    end_with_error(EXIT_FAILURE, FORMATTED(pattern));
}

void fail_usage(const char *pattern, ...)
{
    end_with_error(EXIT_USAGE, format("%s; see weft-admin --help", FORMATTED(pattern)));
}

void fail_if_interrupted(void)
{
    if (was_signalled && !run.has_failed) fail("interrupted; run the command again to continue");
}

void say(const char *pattern, ...)
{
    print_line(options.json || options_names_pipe() ? stderr : stdout, "", FORMATTED(pattern));
}

void warn(const char *pattern, ...)
{
    const char *text = FORMATTED(pattern);
    json_array_append_new(json_object_get(run.result, "warnings"), json_string_nocheck(text));
    print_line(stderr, "Warning: ", text);
}

void progress(const char *pattern, ...)
{
    struct winsize terminal = {0};
    const bool redraws = ioctl(STDERR_FILENO, TIOCGWINSZ, &terminal) == 0 && terminal.ws_col > 3;
    if (now_ms() - run.printed_ms < (redraws ? 200 : 2000)) return;
    if (!redraws) {
        print_line(stderr, "  ", FORMATTED(pattern));
        return;
    }
    clear_progress();
    fprintf(stderr, "  %.*s", terminal.ws_col - 3, printable(FORMATTED(pattern)));
    run.shows_progress = true;
    run.printed_ms = now_ms();
}

void plan(const char *pattern, ...)
{
    json_t *steps = json_object_get(run.result, "plan");
    const char *text = FORMATTED(pattern);
    if (!json_array_size(steps)) say("Plan:");
    json_array_append_new(steps, json_string_nocheck(text));
    say("  %zu. %s", json_array_size(steps), text);
}

void confirm(bool needs_consent)
{
    char answer[16];
    fail_if_interrupted();
    if (options.dry_run) {
        if (run.undo) run.undo(run.context);
        say("This was a dry run: nothing has changed.");
        run_end(EXIT_SUCCESS);
    }
    if (!needs_consent || options.yes) return;
    if (!isatty(STDIN_FILENO)) fail("there is no terminal to ask on; confirm this plan with --yes");
    fputs("Type 'yes' to continue: ", stderr);
    if (!fgets(answer, sizeof answer, stdin) || !same(answer, "yes\n"))
        fail("cancelled; nothing has changed");
}

int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

void polling_pause(const struct polling *polling)
{
    const int64_t pause_ms = 1 + (now_ms() - polling->began_ms) / 10;
    pool_truncate(polling->pool_size);
    poll(NULL, 0, pause_ms < 100 ? (int)pause_ms : 100);
    fail_if_interrupted();
}

bool is_overdue(int64_t since_ms)
{
    return now_ms() - since_ms >= options.timeout_ms;
}
