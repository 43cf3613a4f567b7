/* Fibers: see fiber.h. A switch leaves the registers that have to be kept on one stack and takes them from
 * the other: about 2 ns, without a system call (ucontext asks the kernel for the signal mask). Control
 * registers of floating point are the same on all stacks.
 *
 * A stack is one mapping: a page without access, the stack, and at its top the struct fiber. */
#include "io/fiber.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"

#if (defined(__x86_64__) || defined(__aarch64__)) && !defined(WEFT_FIBER_UCONTEXT)
#define OWN_SWITCH 1
#else
#define OWN_SWITCH 0
#include <ucontext.h>
#endif

#if __has_feature(address_sanitizer)
#include <sanitizer/asan_interface.h>
#include <sanitizer/common_interface_defs.h>
#endif
#if __has_feature(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
#endif

struct side { /* one of the two between which control goes */
#if OWN_SWITCH
    void *top; /* of its stack, where its registers are */
#else
    ucontext_t context;
#endif
    void *tsan, *asan_frames;
    const void *bottom;
    size_t size;
};

struct fiber {
    struct fibers *fibers;
    struct fiber *next; /* of all, or of those that are free */
    struct fiber *next_free;
    void *mapping;
    void (*run)(void *argument);
    void *argument;
    bool ended, runs;
    unsigned tsan_uses;
    struct side own, caller;
};

struct fibers {
    struct fiber *all, *free;
    size_t count, page, stack_bytes;
};

/* ---- the switch ---- */

#if OWN_SWITCH
void weft_fiber_first(void); /* where a new stack begins: calls `enter` with the fiber */

#if defined(__x86_64__)
/* Not a function: the processor predicts where a function returns to by the calls before, and those on the
 * other stack would make every return up to the event loop a wrong guess (some 30 ns). The compiler saves
 * what it needs of the registers. Leaves alone the 128 bytes below the stack's end, which a function may
 * use. */
static inline void switch_stacks(void **from, void *to)
{
    __asm__ volatile("lea -128(%%rsp), %%rsp\n"
                     "push %%rbp\n"
                     "lea 1f(%%rip), %%rax\n"
                     "push %%rax\n"
                     "mov %%rsp, (%%rdi)\n"
                     "mov %%rsi, %%rsp\n"
                     "pop %%rax\n"
                     "jmp *%%rax\n"
                     "1:\n"
                     "pop %%rbp\n"
                     "lea 128(%%rsp), %%rsp\n"
                     : "+D"(from), "+S"(to)
                     :
                     : "rax", "rbx", "rcx", "rdx", "r8", "r9", "r10", "r11", "r12", "r13", "r14", "r15",
                       "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8", "xmm9",
                       "xmm10", "xmm11", "xmm12", "xmm13", "xmm14", "xmm15", "memory", "cc");
}

__asm__(".text\n"
        ".globl weft_fiber_first\n"
        ".type weft_fiber_first, @function\n"
        "weft_fiber_first:\n"
        "    pop %rdi\n"
        "    pop %rax\n"
        "    jmp *%rax\n"
        ".size weft_fiber_first, . - weft_fiber_first\n");

/* `enter` finds the stack as after a call, with nowhere to return to. */
static void *first_frame(uintptr_t top, void (*enter)(struct fiber *), struct fiber *fiber)
{
    void **frame = (void **)top - 4;
    frame[0] = (void *)weft_fiber_first;
    frame[1] = fiber;
    frame[2] = (void *)enter;
    frame[3] = NULL;
    return frame;
}
#else
void weft_fiber_switch(void **from, void *to);

static inline void switch_stacks(void **from, void *to)
{
    weft_fiber_switch(from, to);
}

#define REGISTERS 20 /* x19 to x30, d8 to d15, from the lowest address up */
__asm__(".text\n"
        ".globl weft_fiber_switch\n"
        ".type weft_fiber_switch, %function\n"
        "weft_fiber_switch:\n"
        "    sub sp, sp, #160\n"
        "    stp x19, x20, [sp, #0]\n"
        "    stp x21, x22, [sp, #16]\n"
        "    stp x23, x24, [sp, #32]\n"
        "    stp x25, x26, [sp, #48]\n"
        "    stp x27, x28, [sp, #64]\n"
        "    stp x29, x30, [sp, #80]\n"
        "    stp d8, d9, [sp, #96]\n"
        "    stp d10, d11, [sp, #112]\n"
        "    stp d12, d13, [sp, #128]\n"
        "    stp d14, d15, [sp, #144]\n"
        "    mov x9, sp\n"
        "    str x9, [x0]\n"
        "    mov sp, x1\n"
        "    ldp x19, x20, [sp, #0]\n"
        "    ldp x21, x22, [sp, #16]\n"
        "    ldp x23, x24, [sp, #32]\n"
        "    ldp x25, x26, [sp, #48]\n"
        "    ldp x27, x28, [sp, #64]\n"
        "    ldp x29, x30, [sp, #80]\n"
        "    ldp d8, d9, [sp, #96]\n"
        "    ldp d10, d11, [sp, #112]\n"
        "    ldp d12, d13, [sp, #128]\n"
        "    ldp d14, d15, [sp, #144]\n"
        "    add sp, sp, #160\n"
        "    ret\n"
        ".size weft_fiber_switch, . - weft_fiber_switch\n"
        ".globl weft_fiber_first\n"
        ".type weft_fiber_first, %function\n"
        "weft_fiber_first:\n"
        "    mov x0, x19\n"
        "    blr x20\n"
        "    brk #1\n"
        ".size weft_fiber_first, . - weft_fiber_first\n");

static void *first_frame(uintptr_t top, void (*enter)(struct fiber *), struct fiber *fiber)
{
    void **frame = (void **)top - REGISTERS;
    memset(frame, 0, REGISTERS * sizeof *frame);
    frame[0] = fiber;                     /* x19 */
    frame[1] = (void *)enter;             /* x20 */
    frame[11] = (void *)weft_fiber_first; /* x30: where it returns to */
    return frame;
}
#endif
#endif

/* `is_last`: nobody comes back to `from`. */
static void change(struct side *from, struct side *to, bool is_last)
{
#if __has_feature(address_sanitizer)
    __sanitizer_start_switch_fiber(is_last ? NULL : &from->asan_frames, to->bottom, to->size);
#endif
#if __has_feature(thread_sanitizer)
    __tsan_switch_to_fiber(to->tsan, 0);
#endif
    (void)is_last;
#if OWN_SWITCH
    switch_stacks(&from->top, to->top);
#else
    CHECK(swapcontext(&from->context, &to->context) == 0);
#endif
#if __has_feature(address_sanitizer)
    __sanitizer_finish_switch_fiber(from->asan_frames, NULL, NULL);
#endif
}

static void enter(struct fiber *fiber)
{
#if __has_feature(address_sanitizer)
    __sanitizer_finish_switch_fiber(NULL, &fiber->caller.bottom, &fiber->caller.size);
#endif
    fiber->run(fiber->argument);
    fiber->ended = true;
    change(&fiber->own, &fiber->caller, true);
    CHECK(!"a fiber that has ended goes on");
}

#if !OWN_SWITCH
static void enter_halves(unsigned high, unsigned low) /* makecontext() hands over only ints */
{
    enter((struct fiber *)((uintptr_t)high << 16 << 16 | low));
}

static void first_context(struct fiber *fiber)
{
    ucontext_t *context = &fiber->own.context;
    CHECK(getcontext(context) == 0);
    context->uc_stack.ss_sp = (void *)fiber->own.bottom;
    context->uc_stack.ss_size = fiber->own.size;
    context->uc_link = NULL;
    makecontext(context, (void (*)(void))enter_halves, 2, (unsigned)((uintptr_t)fiber >> 16 >> 16),
                (unsigned)(uintptr_t)fiber);
}
#endif

/* ---- stacks ---- */

/* ThreadSanitizer's context is slow to make, so a stack keeps it for a while. Each run leaves frames. */
#define TSAN_USES_MAX 256

static void end_tsan(struct fiber *fiber)
{
#if __has_feature(thread_sanitizer)
    if (fiber->own.tsan) __tsan_destroy_fiber(fiber->own.tsan);
#endif
    fiber->own.tsan = NULL;
    fiber->tsan_uses = 0;
}

struct fibers *fibers_create(size_t stack_bytes)
{
    struct fibers *fibers = calloc(1, sizeof *fibers);
    if (!fibers) return NULL;
    fibers->page = (size_t)sysconf(_SC_PAGESIZE);
    fibers->stack_bytes = stack_bytes;
    return fibers;
}

void fibers_destroy(struct fibers *fibers)
{
    if (!fibers) return;
    for (struct fiber *fiber = fibers->all, *next; fiber; fiber = next) {
        next = fiber->next;
        if (fiber->run) fiber_drop(fiber);
        end_tsan(fiber);
        munmap(fiber->mapping, fibers->page + fibers->stack_bytes);
    }
    free(fibers);
}

size_t fibers_stacks(const struct fibers *fibers)
{
    return fibers->count;
}

static struct fiber *map_stack(struct fibers *fibers)
{
    char *mapping = mmap(NULL, fibers->page + fibers->stack_bytes, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (mapping == MAP_FAILED) return NULL;
    CHECK(mprotect(mapping, fibers->page, PROT_NONE) == 0);
    size_t size = (sizeof(struct fiber) + 63) / 64 * 64;
    struct fiber *fiber = (struct fiber *)(mapping + fibers->page + fibers->stack_bytes - size);
    fiber->fibers = fibers;
    fiber->mapping = mapping;
    fiber->own.bottom = mapping + fibers->page;
    fiber->own.size = fibers->stack_bytes - size;
    fiber->next = fibers->all;
    fibers->all = fiber;
    fibers->count++;
    return fiber;
}

struct fiber *fiber_begin(struct fibers *fibers, void (*run)(void *argument), void *argument)
{
    struct fiber *fiber = fibers->free;
    if (fiber)
        fibers->free = fiber->next_free;
    else
        fiber = map_stack(fibers);
    if (!fiber) return NULL;
    fiber->run = run;
    fiber->argument = argument;
    fiber->ended = false;
#if __has_feature(thread_sanitizer)
    if (!fiber->own.tsan) fiber->own.tsan = __tsan_create_fiber(0);
#endif
#if OWN_SWITCH
    fiber->own.top = first_frame((uintptr_t)fiber, enter, fiber);
#else
    first_context(fiber);
#endif
    return fiber;
}

static void release(struct fiber *fiber)
{
#if __has_feature(thread_sanitizer)
    if (!fiber->ended || ++fiber->tsan_uses == TSAN_USES_MAX) end_tsan(fiber);
#endif
    fiber->run = NULL;
    fiber->next_free = fiber->fibers->free;
    fiber->fibers->free = fiber;
}

bool fiber_go_on(struct fiber *fiber)
{
    CHECK(fiber->run && !fiber->runs);
    fiber->runs = true;
#if __has_feature(thread_sanitizer)
    fiber->caller.tsan = __tsan_get_current_fiber();
#endif
    change(&fiber->caller, &fiber->own, false);
    fiber->runs = false;
    if (!fiber->ended) return false;
    release(fiber);
    return true;
}

void fiber_stop(struct fiber *fiber)
{
    CHECK(fiber->runs);
    change(&fiber->own, &fiber->caller, false);
}

void fiber_drop(struct fiber *fiber)
{
    CHECK(fiber->run && !fiber->runs);
#if __has_feature(address_sanitizer)
    __asan_unpoison_memory_region(fiber->own.bottom, fiber->own.size);
#endif
    release(fiber);
}
