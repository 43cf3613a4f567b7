# Compiler and linker flags for each build mode. EXTRA_CFLAGS adds to them.

ifeq ($(origin CC),default)
CC := gcc
endif

# ccache is used where it is installed, unless CCACHE= is given or the mode measures coverage. Without this
# directory's path in the debug information, all clones share their objects.
CCACHE ?= $(if $(filter coverage,$(MODE)),,$(wildcard $(addsuffix /ccache,$(subst :, ,$(PATH)))))
COMPILE = $(if $(CCACHE),$(firstword $(CCACHE)) $(CC) '-fdebug-prefix-map=$(CURDIR)=.',$(CC))

# Warnings are errors for developers and CI. They are not for the goals that users build, because every new compiler
# brings new warnings. WERROR= or WERROR=-Werror overrides that, and a nested make inherits it.
USER_GOALS := all run cluster clean install deb image
ifeq ($(origin WERROR),undefined)
WERROR := $(if $(filter-out $(USER_GOALS),$(MAKECMDGOALS)),-Werror)
endif
export WERROR

WARN     := -Wall -Wextra $(WERROR) -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wno-unused-parameter
CPPFLAGS  = -Isrc -I. -Ibuild/gen -D_GNU_SOURCE -MMD -MP $(LIBRARY_CFLAGS)
HARDEN   := -fPIE -fstack-protector-strong -fstack-clash-protection -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2

# Clear structs of a few hundred bytes with vector stores. By default gcc uses "rep stos", which takes 20 ns.
CLEARS := -mmemset-strategy=vector_loop:256:noalign,libcall:-1:noalign
# The loops on a request's path run once or twice. Moving registers around each costs more than it saves.
SHORT_LOOPS := -fira-region=one -fno-shrink-wrap-separate
# Not every compiler has these options. Ask once, at the first use: on a fresh machine there is no assembler yet when
# make reads this file. For the same reason, the variables with the answers are defined with "=" and not exported.
PROBE = $(shell $(CC) $1 -x c -c /dev/null -o /dev/null 2>/dev/null && echo "$1")
USED_CLEARS      = $(eval USED_CLEARS := $(call PROBE,$(CLEARS)))$(USED_CLEARS)
USED_SHORT_LOOPS = $(eval USED_SHORT_LOOPS := $(call PROBE,$(SHORT_LOOPS)))$(USED_SHORT_LOOPS)
unexport CPPFLAGS CFLAGS LDFLAGS LDLIBS

# The libraries' flags are also asked for at their first use, after the packages are installed.
FIND_LIBRARIES = $(shell CC='$(CC) $(EXTRA_CFLAGS)' tools/libraries.sh $1)$(if $(filter 0,$(.SHELLSTATUS)),, \
    $(error tools/libraries.sh failed; see docs/start/install.md))
LIBRARY_CFLAGS = $(eval LIBRARY_CFLAGS := $$(call FIND_LIBRARIES,cflags))$(LIBRARY_CFLAGS)
LIBRARY_LIBS   = $(eval LIBRARY_LIBS := $$(call FIND_LIBRARIES,libs))$(LIBRARY_LIBS)

CFLAGS.release    = -O2 -g -fno-plt -fno-semantic-interposition $(HARDEN) $(USED_CLEARS)
REQUEST_PATH     := resp/parser shard/round shard/dispatch/dispatch store/partition
$(REQUEST_PATH:%=$(OUT)/src/%.o): CFLAGS.release += $(USED_SHORT_LOOPS)
CFLAGS.debug     := -O0 -g3 -DWEFT_DEBUG=1
# With sanitizers, -Og -g1 builds in half the time of -O1 -g, and their reports need only line numbers. At -Og,
# gcc cannot inline all that xxhash.h demands. The check for uses after return would double the time of tests.
CFLAGS.asan      := -Og -g1 -Wno-format-truncation -Wno-maybe-uninitialized -DXXH_NO_INLINE_HINTS=1 -DWEFT_DEBUG=1 \
    -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer --param=asan-use-after-return=0
CFLAGS.tsan      := -O1 -g -Wno-format-truncation -Wno-tsan -DWEFT_DEBUG=1 -fsanitize=thread
# For test/blackbox/shards/race_test.py. Without optimization, it builds in less than half the time of tsan.
CFLAGS.race      := -O0 -g1 -Wno-format-truncation -Wno-tsan -DWEFT_DEBUG=1 -fsanitize=thread
CFLAGS.fuzz      := -O1 -g -Wno-missing-field-initializers -DWEFT_DEBUG=1 -fsanitize=fuzzer-no-link,address,undefined \
    -fno-sanitize-recover=all
# For the simulator, the unit tests and the server of the quick tests, which all share one libweft.a with DCHECKs.
# -g1 records only line numbers, which saves a quarter of the build time. Use sim-O0 with a debugger.
# -O1 saves another quarter, and makes the simulator 7 % slower than -O2 does.
CFLAGS.sim       := -O1 -g1 -Wno-format-truncation -DWEFT_DEBUG=1 -DWEFT_SIM=1 -DWEFT_MUTANTS=1
CFLAGS.sim-O0    := -O0 -g -Wno-format-truncation -DWEFT_DEBUG=1 -DWEFT_SIM=1 -DWEFT_MUTANTS=1
CFLAGS.sim-clang := -O2 -Wno-missing-field-initializers $(filter -g% -D%,$(CFLAGS.sim))
CFLAGS.coverage  := -O0 -g --coverage -Wno-format-truncation -DWEFT_DEBUG=1 -DWEFT_SIM=1

# Added for test code, which takes longer to compile than to run. `make debug` builds the tests for a debugger.
QUICK := -O1 -g0 -Wno-format-truncation -Wno-maybe-uninitialized

# Other processors must compute the same results as x86: char is signed, and there is no fused multiply-add.
MACHINE := $(shell uname -m)
ARCH    ?= $(if $(filter x86_64,$(MACHINE)),-march=x86-64-v2,-fsigned-char -ffp-contract=off)

CFLAGS  = -std=gnu23 $(WARN) $(ARCH) $(CFLAGS.$(MODE)) $(EXTRA_CFLAGS)
LDFLAGS = -Wl,-z,now $(filter -fsanitize=% --coverage,$(CFLAGS.$(MODE)))
LDLIBS  = $(LIBRARY_LIBS) -lm -lpthread
# Debian's GCC links like this by default, but upstream's does not. The package's debug symbols need the build ID.
DEPLOYED := -pie -Wl,-z,relro,--as-needed,--build-id
LDFLAGS  += $(if $(filter -fPIE,$(CFLAGS.$(MODE))),$(DEPLOYED))
