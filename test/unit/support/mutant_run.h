/* Plays random histories in a child process, to see whether they catch a mutant (base/mutant.h). */
#ifndef WEFT_TEST_MUTANT_RUN_H
#define WEFT_TEST_MUTANT_RUN_H

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mutant.h"

#ifdef WEFT_MUTANTS
/* `mutant` may be NULL. */
static inline bool seeds_fail(const char *mutant, void (*play)(uint64_t seed), uint64_t first, uint64_t count)
{
    int status = 0;
    (void)fflush(NULL);
    const pid_t child = fork();
    if (child == 0) {
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        setenv("CMOCKA_TEST_ABORT", "1", 1);
        close(STDOUT_FILENO);
        close(STDERR_FILENO);
        if (mutant) mutant_choose(mutant);
        for (uint64_t i = 0; i < count; i++) play(first + i);
        _exit(0);
    }
    CHECK(child > 0 && waitpid(child, &status, 0) == child);
    return status != 0;
}
#endif

#endif
