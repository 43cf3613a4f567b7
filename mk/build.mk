# Objects, libraries and programs. Every C file in src/, except the main programs, goes into the mode's libweft.a.

MAINS := src/server/main.c src/maelstrom/main.c
SRC   := $(filter-out $(MAINS),$(wildcard src/*/*.c src/*/*/*.c src/*/*/*/*.c)) $(TABLES)
OBJ   := $(SRC:%.c=$(OUT)/%.o) $(OUT)/build/gen/console_files.o
LIB   := $(OUT)/libweft.a
# All that weft-admin needs of it, so that it builds without the server.
BASE  := $(OUT)/libweft-base.a

# All of sim/ except the main programs. Unit tests link it, or only its I/O backend and verifiers, as a library.
SIMOBJ := $(patsubst %.c,$(OUT)/%.o,$(filter-out %/main.c,$(wildcard sim/*.c sim/*/*.c sim/*/*/*.c)))
SIMLIB := $(OUT)/libweft-sim.a
SIMIO  := $(OUT)/libweft-sim-io.a

#= Build
.PHONY: all debug asan tsan server FORCE
#: all                 build the server, weft-admin, weft-bench, weft-tune, the simulator, Maelstrom node and man pages
all: build/weft-server build/weft-admin build/weft-bench build/weft-tune build/weft-maelstrom build/weft-sim
#: debug asan tsan     build the server and the unit tests with assertions or a sanitizer, in build/<target>
debug asan tsan: deps-test ; $(Q)$(MAKE) MODE=$@ server unit
server: $(OUT)/weft-server

# The recipe for a program. Its optional argument names more libraries. They form a group because Lua calls back
# into libweft.a (src/script/intern.h).
define LINK
$(call SHOW,LD)
$(Q)$(CC) $(CFLAGS) $(LDFLAGS) -o $@ -Wl,--start-group $^ $1 $(LDLIBS) -Wl,--end-group
endef

# Packages and generated headers must exist before anything is compiled.
$(OUT)/%.o: %.c | deps $(TABLES)
	$(call SHOW,CC)
	@mkdir -p $(@D)
	$(Q)$(COMPILE) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

# The headers that each object included. Only this mode's: build/ also holds copies of other source trees. Entries for
# files that have since moved do no harm, because nothing asks for their objects and -MP covers missing headers.
-include $(shell find $(OUT) -type f -name '*.d' 2>/dev/null)

# An archive is written from scratch, so that it keeps no object whose source has gone.
$(LIB): $(OBJ)
$(BASE): $(filter $(OUT)/src/base/%,$(OBJ))
$(SIMLIB): $(SIMOBJ)
$(SIMIO): $(filter $(OUT)/sim/io/% $(OUT)/sim/verify/%,$(SIMOBJ))
$(LIB) $(BASE) $(SIMLIB) $(SIMIO):
	$(call SHOW,AR)
	$(Q)rm -f $@ && ar rcs $@ $^

$(OUT)/weft-server: $(OUT)/src/server/main.o $(OUT)/build/gen/commit.o $(LIB)
	$(call LINK)
$(OUT)/weft-admin: $(patsubst %.c,$(OUT)/%.o,$(wildcard tools/admin/*.c tools/admin/*/*.c)) $(BASE)
	$(call LINK)
$(OUT)/weft-bench: $(patsubst %.c,$(OUT)/%.o,$(wildcard bench/*.c)) $(LIB)
	$(call LINK)
$(OUT)/weft-maelstrom: $(OUT)/src/maelstrom/main.o $(LIB)
	$(call LINK)
# Checks recorded histories of operations for consistency.
$(OUT)/history-check: $(patsubst %.c,$(OUT)/%.o,$(wildcard sim/history/*.c)) $(LIB)
	$(call LINK)
# Checks recorded commands and replies against the simulator's model of Redis.
$(OUT)/model-check: $(patsubst %.c,$(OUT)/%.o,test/sim/model_check.c $(wildcard sim/model/*.c)) $(LIB)
	$(call LINK)

$(addprefix build/,weft-server weft-admin weft-bench weft-tune weft-maelstrom history-check model-check): \
    build/%: build/release/%
	$(call SHOW,LN)
	$(Q)ln -sf release/$* $@

# tools/tune as one executable file.
$(OUT)/weft-tune: $(filter-out %/__pycache__,$(wildcard tools/tune/*)) | deps
	$(call SHOW,ZIP)
	@mkdir -p $(@D)
	$(Q)$(PY) -c 'import zipapp; zipapp.create_archive("tools", "$@", "$(PY)", "tune.main:main", \
	    lambda path: str(path.parent) == "tune" and path.suffix != "")'

# The simulator wraps the allocator to count each node's memory (sim/host/heap.h).
HEAP := malloc calloc realloc free malloc_trim mallopt sim_content_write
$(OUT)/weft-sim: LDLIBS += $(HEAP:%=-Wl,--wrap=%)
# It also observes evictions in a cluster (sim/oracle/evictions.c).
$(OUT)/weft-sim: LDLIBS += -Wl,--wrap=durable_log_eviction,--wrap=durable_log_failure,--wrap=evicted_settle
$(OUT)/weft-sim: LDLIBS += -Wl,--wrap=crdt_repair_end
$(OUT)/weft-sim: $(OUT)/sim/main.o $(SIMOBJ) $(LIB)
	$(call LINK)
$(OUT)/sim/trace/html.o: build/gen/trace_page.html
# In release mode, only history-check and model-check use the simulator's objects.
ifeq ($(MODE),release)
$(SIMOBJ): CFLAGS += $(QUICK)
endif

# The simulator has its own mode, so a second make builds it while this one goes on. The generated files that both
# need come first, or the two would write them at the same time.
build/weft-sim: FORCE | deps $(TABLES) build/gen/console_files.c
	$(Q)$(MAKE) MODE=sim build/sim/weft-sim
	$(Q)ln -sf sim/weft-sim $@
FORCE:
