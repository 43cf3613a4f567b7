# weft: one non-recursive Makefile. `make help` lists the targets: it prints the lines that begin with "#: ".
#
# A build mode (release, debug, asan, tsan, fuzz) has its own folder build/<mode>; the release binaries are
# linked to build/weft-*. Every C file of src/ but the mains goes into libweft.a of the mode.

CC      ?= gcc
MODE    ?= release
OUT     := build/$(MODE)
PY      := /usr/bin/python3

WARN    := -Wall -Wextra -Werror -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wno-unused-parameter
CPPFLAGS := -Isrc -I. -Ibuild/gen -D_GNU_SOURCE -MMD -MP
HARDEN  := -fstack-protector-strong -fstack-clash-protection -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2
CFLAGS.release := -O2 -g -fno-plt -fno-semantic-interposition $(HARDEN)
CFLAGS.debug   := -O0 -g3 -DWEFT_DEBUG=1
CFLAGS.asan    := -O1 -g -Wno-format-truncation -DWEFT_DEBUG=1 -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer
CFLAGS.tsan    := -O1 -g -Wno-format-truncation -Wno-tsan -DWEFT_DEBUG=1 -fsanitize=thread
# Of test/blackbox/race_test.py: without optimization it is built in less than half the time.
CFLAGS.race    := -O0 -g1 -Wno-format-truncation -Wno-tsan -DWEFT_DEBUG=1 -fsanitize=thread
CFLAGS.fuzz    := -O1 -g -Wno-missing-field-initializers -DWEFT_DEBUG=1 -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all
# Line numbers only, which saves a quarter of the build; for a debugger there is sim-O0.
CFLAGS.sim     := -O2 -g1 -DWEFT_DEBUG=1 -DWEFT_SIM=1
CFLAGS.sim-O0  := -O0 -g -Wno-format-truncation -DWEFT_DEBUG=1 -DWEFT_SIM=1
CFLAGS.sim-clang := $(CFLAGS.sim)
CFLAGS.coverage := -O0 -g --coverage -Wno-format-truncation -DWEFT_DEBUG=1 -DWEFT_SIM=1
CFLAGS.mutants := -O2 -g -DWEFT_DEBUG=1 -DWEFT_SIM=1 -DWEFT_MUTANTS=1
# Other processors are to compute as x86 does: with a signed char, and without fused multiply-add.
MACHINE := $(shell uname -m)
ARCH    ?= $(if $(filter x86_64,$(MACHINE)),-march=x86-64-v2,-fsigned-char -ffp-contract=off)
# Structs of some hundred bytes are cleared in a few instructions: "rep stos", which gcc would take, needs 20 ns.
CLEARS  := -mmemset-strategy=vector_loop:256:noalign,libcall:-1:noalign
CFLAGS.release += $(shell $(CC) $(CLEARS) -x c -c /dev/null -o /dev/null 2>/dev/null && echo "$(CLEARS)")
CFLAGS  := -std=gnu17 $(WARN) $(ARCH) $(CFLAGS.$(MODE)) $(EXTRA_CFLAGS)
LDFLAGS := -Wl,-z,now $(filter -fsanitize=% --coverage,$(CFLAGS.$(MODE)))
# Lua is linked into the program: what is installed needs no package of it. For the --wrap see src/script/intern.h.
LDLIBS  := -luring -lssl -lcrypto -lxxhash -lzstd -lhttp_parser -l:liblua5.1.a -Wl,--wrap=luaS_newlstr -lm -lpthread

TABLES  := $(addprefix build/gen/,command_table.c config_table.c metric_table.c)
MAINS   := src/server/main.c src/maelstrom/main.c
SRC     := $(filter-out $(MAINS),$(wildcard src/*/*.c src/*/*/*.c)) $(TABLES)
OBJ     := $(SRC:%.c=$(OUT)/%.o) $(OUT)/build/gen/console_files.o
LIB     := $(OUT)/libweft.a
UNIT    := $(patsubst test/unit/%.c,$(OUT)/test/unit/%,$(wildcard test/unit/*_test.c))
# Those that also run with drawn limits (src/types/limits.h), which only the simulator's build has.
LIMITED := $(patsubst test/unit/%.c,build/sim/test/unit/%,$(shell grep -sl drawn_limits.h test/unit/*_test.c))

.PHONY: FORCE doctor trace-page all run cluster test network migration upgrade sim hunt sim-determinism coverage spin debug asan tsan fuzz server unit bench mutants \
    mutants-mechanical tidy format install uninstall deps deps-run deps-test deps-dev clean help \
    deb deb-test newcomer archive s3 truth deps-scan tls-scan console
.PHONY: evolve evolve-evidence tcl
.SECONDARY:

#: all                 builds everything that runs: server, load generator, tuner, simulator, Maelstrom node
all: build/weft-server build/weft-bench build/weft-tune build/weft-maelstrom build/weft-sim
#: debug asan tsan     server and unit tests with assertions, or with a sanitizer, in build/<name>
debug asan tsan: deps-test ; $(MAKE) MODE=$@ server unit
server: $(OUT)/weft-server
unit: $(UNIT)
$(UNIT:%=%.o): | deps-test
# The tests' own code takes longer to compile than to run. `make debug` builds them for a debugger.
QUICK   := -O1 -g0 -Wno-format-truncation -Wno-maybe-uninitialized
ifneq ($(filter release sim,$(MODE)),)
$(UNIT:%=%.o): CFLAGS += $(QUICK)
$(UNIT): LDFLAGS += -Wl,--strip-debug
endif

build/weft-server: build/release/weft-server ; ln -sf release/weft-server $@
build/weft-bench: build/release/weft-bench ; ln -sf release/weft-bench $@
build/weft-maelstrom: build/release/weft-maelstrom ; ln -sf release/weft-maelstrom $@
build/history-check: build/release/history-check ; ln -sf release/history-check $@
# tools/tune as one file.
build/weft-tune: $(filter-out %/__pycache__,$(wildcard tools/tune/*)) | deps
	@mkdir -p $(@D)
	$(PY) -c 'import zipapp; zipapp.create_archive("tools", "$@", "$(PY)", "tune.main:main", \
	    lambda path: str(path.parent) == "tune" and path.suffix != "")'
build/model-check: build/release/model-check ; ln -sf release/model-check $@

$(OUT)/weft-server: $(OUT)/src/server/main.o $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)
$(OUT)/weft-bench: $(patsubst %.c,$(OUT)/%.o,$(wildcard bench/*.c)) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)
# The simulator: all of sim/ but the mains of its tools.
SIMOBJ  := $(patsubst %.c,$(OUT)/%.o,$(filter-out %/main.c,$(wildcard sim/*.c sim/*/*.c)))
SIMIO   := $(OUT)/libweft-sim-io.a
SIMLIB  := $(OUT)/libweft-sim.a
# In the release mode only tests use these objects.
ifeq ($(MODE),release)
$(SIMOBJ): CFLAGS += $(QUICK)
endif
# Of sim/run/heap.h.
HEAP    := malloc calloc realloc free
$(OUT)/weft-sim: LDLIBS += $(HEAP:%=-Wl,--wrap=%)
$(OUT)/weft-sim: $(OUT)/sim/main.o $(SIMOBJ) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)
# Its make runs beside this one: the two must not both generate that file.
build/weft-sim: FORCE | deps build/gen/console_files.c
	$(MAKE) MODE=sim build/sim/weft-sim
	ln -sf sim/weft-sim $@
FORCE:

$(LIB): $(OBJ)
	rm -f $@ && ar rcs $@ $^
# The node as Maelstrom drives it, and the checkers of histories as a program.
$(OUT)/weft-maelstrom: $(OUT)/src/maelstrom/main.o $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ -ljansson $(LDLIBS)
$(OUT)/history-check: $(patsubst %.c,$(OUT)/%.o,$(wildcard sim/history/*.c)) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ -ljansson $(LDLIBS)
$(OUT)/test/unit/maelstrom_%: LDLIBS += -ljansson
# Of test/unit/starve.h.
COMMA   := ,
STARVED := malloc calloc realloc aligned_alloc free io_wait io_attach io_send io_send_lazy io_close io_wake
$(patsubst %,$(OUT)/test/unit/%_test,script load log_cases log_recover client_pause replica tunable): \
    LDLIBS += $(STARVED:%=-Wl,--wrap=%)
$(OUT)/test/unit/script_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_listen_tcp io_file_load \
    io_file_store_atomic)
$(OUT)/test/unit/log_cases_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_dir_list io_dir_make \
    $(addprefix io_file_,open write store sync close rename unlink load))
$(OUT)/test/unit/replica_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_connect \
    $(addprefix io_file_,open write read unlink close))
$(OUT)/test/unit/push_test: LDLIBS += -Wl,--wrap=metric_next
$(OUT)/test/unit/log_recover_test: LDLIBS += -Wl,--wrap=io_dir_list,--wrap=io_file_load
# Judges tapes of executed commands by the simulator's model of Redis.
$(OUT)/model-check: $(patsubst %.c,$(OUT)/%.o,test/sim/model_check.c $(wildcard sim/model/*.c)) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)
$(SIMLIB): $(SIMOBJ)
	rm -f $@ && ar rcs $@ $^
$(OUT)/test/unit/sim_%_test: $(OUT)/test/unit/sim_%_test.o $(SIMLIB) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ -lcmocka $(LDLIBS)
$(SIMIO): $(filter $(OUT)/sim/io/%,$(SIMOBJ))
	rm -f $@ && ar rcs $@ $^
$(OUT)/test/unit/%: $(OUT)/test/unit/%.o $(SIMIO) $(LIB)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^ -lcmocka $(LDLIBS)
# The packages come before anything is compiled, generated headers before anything that may include them.
$(OUT)/%.o: %.c | deps $(TABLES)
	@mkdir -p $(@D)
	$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

# Of bench/durability.py.
build/bench/%.so: bench/preload/%.c | deps
	@mkdir -p $(@D)
	$(CC) -D_GNU_SOURCE -std=gnu17 $(WARN) -O2 -shared -fPIC -o $@ $< -ldl -lpthread
# A disk whose power can be cut, for black-box tests (test/disk/disk.h).
build/disk/fuse: test/disk/fuse.c test/disk/disk.c test/disk/disk.h | deps-test
	@mkdir -p $(@D)
	$(CC) -D_GNU_SOURCE -I/usr/include/fuse3 -std=gnu17 $(WARN) -O2 -o $@ $(filter %.c,$^) -lfuse3 -lpthread
build/disk/preload.so: test/disk/preload.c test/disk/disk.c test/disk/disk.h | deps-test
	@mkdir -p $(@D)
	$(CC) -D_GNU_SOURCE -std=gnu17 $(WARN) -O2 -shared -fPIC -o $@ $(filter %.c,$^) -ldl -lpthread
# A pod's address and DNS for a plain process (test/kubernetes/play.py).
build/kubernetes-test/pod_network.so: test/kubernetes/pod_network.c | deps
	@mkdir -p $(@D)
	$(CC) -D_GNU_SOURCE -std=gnu17 $(WARN) -O2 -shared -fPIC -o $@ $< -ldl

build/gen/command_table.c: tools/gen_commands.py $(wildcard src/command/table/*.json) | deps
	@mkdir -p $(@D)
	$(PY) tools/gen_commands.py
build/gen/config_table.c: tools/gen_config.py src/config/directives.json | deps
	@mkdir -p $(@D)
	$(PY) tools/gen_config.py
build/gen/metric_table.c: tools/gen_metrics.py src/telemetry/metrics.json | deps
	$(PY) tools/gen_metrics.py
build/gen/metric_ids.h: build/gen/metric_table.c ;
# The page that plays a trace, which weft-sim has inside.
build/gen/trace_page.html: tools/trace_page.py $(wildcard sim/trace/page/*) | deps
	@mkdir -p $(@D)
	$(PY) tools/trace_page.py --template > $@.new && mv $@.new $@
$(OUT)/sim/trace/html.o: build/gen/trace_page.html
# The web console, which the server has inside.
build/gen/console_files.c: tools/gen_console.py src/config/directives.json $(wildcard src/console/pages/*) | deps
	@mkdir -p $(@D)
	$(PY) tools/gen_console.py > $@.new && mv $@.new $@

-include $(shell find build -type f -name '*.d' 2>/dev/null)

# Installs Debian packages that are missing; a look at dpkg's list when there are none.
deps: ; @tools/deps.sh build
deps-run: ; @tools/deps.sh run
deps-test: ; @tools/deps.sh test
deps-dev: ; @tools/deps.sh dev
deps-scan: ; @tools/deps.sh scan

#: run                 builds the server and runs it; ARGS='--port 7000' for its command line
run: deps-run build/weft-server
	build/weft-server $(ARGS)

#: cluster             runs three nodes that all take writes, and a network to break (docs/replication.md)
cluster: deps-run build/weft-server ; @$(PY) tools/cluster.py $(ARGS)

#: archive             the archive's tests in their long form: 100 machines are lost under load
archive: deps-test build/weft-server ; WEFT_KILLS=100 $(PY) test/blackbox/archive_test.py --shards 2

#: tls-scan            testssl.sh against the server's TLS port: a few minutes
tls-scan: deps-scan build/weft-server ; $(PY) test/tls_scan.py

#: network             kills nodes of a cluster and breaks its network for MINUTES=10, from SEED on
network: deps-test build/weft-server
	WEFT_NETWORK_S=$$(($(MINUTES) * 60)) WEFT_NETWORK_SEED=$(SEED) $(PY) test/blackbox/network_test.py --shards 2

#: migration           moves in from Redis 7.0, 8.0 and Valkey 9 and back, live, with COMMANDS=500000 random ones each, from SEED
migration: COMMANDS ?= 500000
migration: deps-test build/weft-server
	WEFT_MIGRATION_COMMANDS=$(COMMANDS) WEFT_MIGRATION_SEED=$(SEED) $(PY) test/blackbox/replica_test.py --shards 4
	for shards in 1 4; do WEFT_MIGRATION_COMMANDS=$(COMMANDS) WEFT_MIGRATION_SEED=$(SEED) \
	    $(PY) test/blackbox/followers_test.py --shards $$shards || exit 1; done

#: s3                  the archive in Ceph's gateway, whose daemons are killed and stopped ROUNDS=5 times
ROUNDS ?= 5
s3: deps-test build/weft-server build/weft-bench
	WEFT_S3_ROUNDS=$(ROUNDS) $(PY) test/blackbox/s3_test.py --shards 1

#: truth               hot keys and memory by prefix beside a full count, with ten million keys
truth: build/weft-server
	$(PY) bench/truth.py

#: upgrade             nodes of an earlier version in one cluster with this one's; builds that once, in a minute
upgrade: deps-test build/weft-server ; $(PY) test/blackbox/upgrade_test.py --shards 2

#: trace-page          the page that plays the simulator's traces, all of it, in headless Chromium
trace-page: deps-test build/weft-sim ; $(PY) test/sim/trace_page_test.py

#: console             the web console in headless Chromium: all views and actions, three nodes, 10 M keys, 10,000 clients
console: deps-test build/weft-server ; WEFT_CONSOLE=full $(PY) test/console/run.py

.PHONY: kubernetes
#: kubernetes          deploy/kubernetes: its schemas, a real API server where one is to be had, its life by the real clock
kubernetes: deps-test build/weft-server
	for part in manifests api life; do WEFT_KUBERNETES=full $(PY) test/kubernetes/$${part}_test.py || exit 1; done

#: tcl                 Redis's own test suite, with the slow and the timed tests that `make test` leaves out
tcl: deps-test build/weft-server ; $(PY) test/tcl/run.py --seed $(SEED)

#: spin                checks the Promela models of what threads share, and that they find known bugs
spin: deps-test ; $(PY) test/spin/run.py

# Built beforehand, since suites that run at the same time share them.
TEST_HELPERS := build/disk/fuse build/disk/preload.so build/bench/syncs.so build/kubernetes-test/pod_network.so
#: test                runs all tests; the last line counts
test: deps-test
	$(MAKE) -j$(JOBS) all build/history-check build/model-check unit $(TEST_HELPERS)
	$(MAKE) -j$(JOBS) MODE=sim $(LIMITED)
	$(PY) test/run.py

.PHONY: test-long bench-stalls
#: test-long           the suites that `make test` shortens at their full sizes, with random input from SEED
test-long: deps-test build/weft-server build/weft-maelstrom
	WEFT_CONCURRENCY_S=3 WEFT_BLOCKING_S=4 WEFT_PUBSUB_S=2 WEFT_RACE_S=4 WEFT_EXPIRY_KEYS=1000000 \
	WEFT_RESHARD_KEYS=1000000 WEFT_LAZYFREE_COUNT=2000000 WEFT_MEMORY_KEYS=120000 WEFT_BENCHMARK_REQUESTS=20000 \
	WEFT_EVAL_COMMANDS=20000 WEFT_EVAL_SEED=$(SEED) WEFT_ACL_DECISIONS=100000 WEFT_ACL_SEED=$(SEED) \
	    $(PY) test/run.py concurrency blocking pubsub race expiry reshard lazyfree memory client-benchmark eval acl
	$(PY) test/blackbox/wire_differential_test.py --shards 2 --seed $(SEED) --streams 20000
	$(PY) test/blackbox/script_test.py --timed
	for shards in 1 4; do for words in '--commands 55000' '--events --commands 12000'; do \
	    $(PY) test/differential/run.py --shards $$shards --seed $(SEED) --lenient-encodings $$words || exit 1; done; done
	$(PY) test/blackbox/cluster_test.py --shards 1
	$(PY) test/apps/run.py
	$(PY) test/maelstrom/cluster.py --seed $(SEED)
#: bench-stalls        how long clients wait while the server expires, frees, evicts or reshards; for a quiet machine
bench-stalls: deps-test build/weft-server ; $(PY) bench/stalls.py $(ARGS)

SEED ?= 1
MINUTES ?= 10
JOBS ?= 2
#: sim                 the simulator's kept seeds, and more of each kind than `make test` plays, from SEED on
sim: build/weft-sim ; $(PY) test/sim/sim_test.py --full --first-seed $(SEED)
#: sim-determinism     the same hashes from gcc and clang, -O0 and -O2, and from two runs?
sim-determinism: deps-dev build/weft-sim
	$(MAKE) MODE=sim-O0 build/sim-O0/weft-sim
	$(MAKE) MODE=sim-clang CC=clang build/sim-clang/weft-sim
	$(PY) test/sim/determinism.py --first-seed $(SEED) --count $(COUNT)
COUNT ?= 100
#: coverage            lines and branches that the simulator reaches, alone and with the unit tests
coverage: deps-test
	$(MAKE) MODE=coverage build/coverage/weft-sim build/coverage/weft-server build/coverage/weft-maelstrom unit
	$(PY) test/coverage.py --seeds $(COUNT)
#: doctor              how often DOCTOR is right: 1,008 simulated incidents and 1,000 healthy seeds, from SEED on
doctor: build/weft-sim
	build/weft-sim --doctor incident --seed $(SEED) --count 1008
	build/weft-sim --doctor healthy --seed $(SEED) --count 1000
#: hunt                simulates seeds from SEED=1 on for MINUTES=10
hunt: build/weft-sim ; build/weft-sim --seed $(SEED) --hunt $(MINUTES) --jobs $(JOBS)

# Each test/fuzz/*_fuzz.c is a libFuzzer program; seeds are in test/fuzz/seeds/<name>/, what a run learns stays in
# build/fuzz/corpus/<name>/.
FUZZ_SECONDS ?= 60
FUZZERS := $(patsubst test/fuzz/%_fuzz.c,%,$(wildcard test/fuzz/*_fuzz.c))
#: fuzz                every fuzzer for FUZZ_SECONDS=60
fuzz: deps-dev ; $(MAKE) MODE=fuzz CC=clang $(FUZZERS:%=fuzz-%)
fuzz-%: build/fuzz/%_fuzz
	mkdir -p build/fuzz/corpus/$* test/fuzz/seeds/$*
	$< -max_total_time=$(FUZZ_SECONDS) -print_final_stats=1 -verbosity=0 -artifact_prefix=build/fuzz/$*- \
	    build/fuzz/corpus/$* test/fuzz/seeds/$*
build/fuzz/%_fuzz: build/fuzz/test/fuzz/%_fuzz.o build/fuzz/libweft-sim-io.a build/fuzz/libweft.a
	$(CC) $(CFLAGS) -fsanitize=fuzzer,address,undefined -o $@ $^ $(LDLIBS)

#: bench               weft beside Redis and Valkey
bench: all
	bench/run.sh

#: evolve              looks for a better configuration for the load PROFILE=bench/profiles/cache.profile; also ARGS
PROFILE ?= bench/profiles/cache.profile
evolve: build/weft-server build/weft-bench build/weft-tune ; @build/weft-tune --profile $(PROFILE) $(ARGS)
#: evolve-evidence     that search beside random search and Optuna, and with a planted default: 15 quiet minutes
evolve-evidence: build/weft-server build/weft-bench
	@tools/deps.sh tuning
	@$(PY) bench/tuning.py $(ARGS)

# Do the simulator's oracles see defects? Those of src/base/mutants.def (ARGS: tools/mutants.py --help), and COUNT
# mechanical ones drawn by SEED over src/, each with SEEDS seeds of the simulator.
SEED    ?= 1
COUNT   ?= 300
#: mutants             do the simulator's oracles see known defects?
mutants: deps
	$(MAKE) MODE=mutants build/mutants/weft-sim
	$(PY) tools/mutants.py $(ARGS)
#: mutants-mechanical  ... and COUNT=300 mechanical ones?
mutants-mechanical: deps ; $(PY) tools/mutate.py --seed $(SEED) --count $(COUNT) --seeds $(or $(SEEDS),5) $(ARGS)

#: format              lays out the C sources
format: deps-dev ; clang-format -i $(wildcard src/*/*.[ch] src/*/*/*.[ch] sim/io/*.[ch] bench/*.[ch] test/unit/*.[ch])
#: tidy                checks the rules of the house
tidy: deps-dev $(OBJ) $(MAINS:%.c=$(OUT)/%.o) ; tools/tidy.py
#: lint                runs the linters and mypy on the files added since release 0.1.0; FILES='a.c b.py' for some
.PHONY: lint
lint: $(TABLES) ; @tools/deps.sh lint && $(PY) tools/lint/lint.py $(FILES)

PREFIX     ?= /usr/local
SYSCONFDIR ?= /etc
INSTALL    := PREFIX='$(PREFIX)' SYSCONFDIR='$(SYSCONFDIR)' DESTDIR='$(DESTDIR)' tools/install.sh
MANUALS    := $(patsubst docs/man/%.in,build/man/%,$(wildcard docs/man/*.in))
all: $(MANUALS)
build/man/weft-bench.1: build/weft-bench
build/man/weft-tune.1: build/weft-tune
build/man/%: docs/man/%.in tools/gen_man.py tools/gen_config.py src/config/directives.json src/command/command.h | deps
	@mkdir -p $(@D)
	$(PY) tools/gen_man.py $< build/$(basename $*) > $@.new && mv $@.new $@
#: install             puts the programs that were built under PREFIX=/usr/local, with a systemd unit; also DESTDIR
install: ; @$(INSTALL)
#: uninstall           removes what install put there; configuration and data stay
uninstall: ; @$(INSTALL) --remove
#: deb                 the Debian package, build/weft_*.deb (docs/install.md)
deb:
	@tools/deps.sh deb
	$(MAKE) $(if $(filter -j%,$(MAKEFLAGS)),,-j$(shell nproc)) build/weft-server $(MANUALS)
	@tools/deb.sh
#: deb-test            ... checked by lintian, and from installation to purge in a fresh Debian with systemd; needs root
deb-test: deb
	@tools/deps.sh deb-test && tools/deps.sh podman
	$(PY) test/deb_test.py
#: newcomer            times the docs' ways from an empty Debian to a running weft; ARGS='run migration image deb'; needs root
newcomer: deps
	@tools/deps.sh newcomer && tools/deps.sh podman
	$(PY) test/newcomer.py $(ARGS)

.PHONY: image image-test
#: image               the container image, with Podman or Docker; IMAGE=weft, IMAGE_ARCH='amd64 arm64'
image: deps ; +@tools/image.sh $(IMAGE_ARCH)
#: image-test          builds it for both architectures, and runs it with limits
image-test: deps-test build/weft-server
	+tools/image.sh amd64 arm64
	$(PY) test/image_test.py

#: clean               removes all that was built
clean: ; rm -rf build
#: help                this list
help: ; @sed -n 's/^#: /    make /p' Makefile
