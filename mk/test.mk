# Unit tests, helper programs for tests, and the targets that run tests. See docs/internals/testing.md.

# test/unit/<feature>/<name>_test.c becomes $(OUT)/test/unit/<name>_test, so names are unique across the features.
UNIT_SRC := $(wildcard test/unit/*/*_test.c)
UNIT_OBJ := $(UNIT_SRC:%.c=$(OUT)/%.o)
UNIT     := $(patsubst %.c,$(OUT)/test/unit/%,$(notdir $(UNIT_SRC)))

.PHONY: unit
unit: $(UNIT)
$(UNIT_OBJ): | deps-test
ifneq ($(filter release sim,$(MODE)),)
$(UNIT_OBJ): CFLAGS += $(QUICK)
$(UNIT): LDFLAGS += -Wl,--strip-debug
endif
# The tests' own code keeps the guards around its buffers, but is not checked for undefined behaviour.
ifeq ($(MODE),asan)
$(UNIT_OBJ): CFLAGS += -O0 -fno-sanitize=undefined
endif
# Where gold is installed, it links these many programs in less than half the time.
$(UNIT): LDFLAGS += $(if $(wildcard /usr/bin/ld.gold),-fuse-ld=gold)

# The simulator's tests link all of it, and the others only its I/O backend.
$(foreach object,$(UNIT_OBJ),$(eval $(OUT)/test/unit/$(notdir $(object:.o=)): $(object) \
    $(if $(findstring /unit/sim/,$(object)),$(SIMLIB),$(SIMIO)) $(LIB)))
$(UNIT):
	$(call LINK,$$(pkg-config --libs cmocka))

# Some tests replace functions with the linker's --wrap. STARVED lists those that test/unit/support/starve.h replaces.
COMMA   := ,
STARVED := malloc calloc realloc aligned_alloc free io_wait io_attach io_send io_send_lazy io_close io_wake
STARVED_TESTS := script load log_cases log_recover client_pause replica service tunable crdt_repair_faults \
    crdt_derived crdt_starved migrate
$(STARVED_TESTS:%=$(OUT)/test/unit/%_test): \
    LDLIBS += $(STARVED:%=-Wl,--wrap=%)
$(OUT)/test/unit/script_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_listen_tcp io_file_load \
    io_file_store_atomic)
$(OUT)/test/unit/log_cases_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_dir_list io_dir_make \
    $(addprefix io_file_,open write store sync close rename unlink load))
$(OUT)/test/unit/replica_test: LDLIBS += $(addprefix -Wl$(COMMA)--wrap=,io_connect \
    $(addprefix io_file_,open write read unlink close))
$(OUT)/test/unit/crdt_edits_test: LDLIBS += -Wl,--wrap=show_value,--wrap=forget_superseded
$(OUT)/test/unit/crdt_flush_test: LDLIBS += -Wl,--wrap=hash_ranges_seek
$(OUT)/test/unit/crdt_groups_test: LDLIBS += -Wl,--wrap=group_show_pending,--wrap=side_each_cell
$(OUT)/test/unit/migrate_test: LDLIBS += -Wl,--wrap=io_connect
$(OUT)/test/unit/push_test: LDLIBS += -Wl,--wrap=metric_next
$(OUT)/test/unit/log_recover_test: LDLIBS += -Wl,--wrap=io_dir_list

# A disk that can simulate a power cut (test/disk/disk.h).
build/disk/fuse: test/disk/fuse.c test/disk/disk.c test/disk/disk.h | deps-test
	$(call SHOW,CC)
	@mkdir -p $(@D)
	$(Q)$(CC) -D_GNU_SOURCE -std=gnu23 $(WARN) -O2 -o $@ $(filter %.c,$^) $$(pkg-config --cflags --libs fuse3) -lpthread
build/disk/preload.so: test/disk/preload.c test/disk/disk.c test/disk/disk.h | deps-test
	$(call SHOW,CC)
	@mkdir -p $(@D)
	$(Q)$(CC) -D_GNU_SOURCE -std=gnu23 $(WARN) -O2 -shared -fPIC -o $@ $(filter %.c,$^) -ldl -lpthread
# Gives an ordinary process the address and DNS of a pod (test/kubernetes/play.py).
build/kubernetes-test/pod_network.so: test/kubernetes/pod_network.c | deps
	$(call SHOW,CC)
	@mkdir -p $(@D)
	$(Q)$(CC) -D_GNU_SOURCE -std=gnu23 $(WARN) -O2 -shared -fPIC -o $@ $< -ldl
# The server of the last release, which is built once and kept outside this tree.
.PHONY: last-release
last-release: deps-test ; $(Q)$(PY) test/support/releases.py

# The runner builds what its tests need, and starts each as soon as that is there. TEST_ARGS goes to it.
RUN_TESTS = $(PY) test/run.py --cpus $(JOBS) $(TEST_ARGS)

#= Test
.PHONY: check test test-all sanitize test-long tcl tcl-valkey client-suites queues network upgrade migration archive s3
.PHONY: console kubernetes tls-scan spin fuzz
#: check               run the tests of the files that have changed since BASE, or of FILES='a.c b.py'
check: deps-test ; $(RUN_TESTS) --changed $(if $(BASE),--base $(BASE)) $(FILES)
#: test                run the unit tests, the simulator's scenarios and quick suites of every area
test: deps-test ; $(RUN_TESTS)
#: test-all            run those and the slow suites, which need Ceph, Chromium, Prometheus and client libraries
test-all: deps-test-all ; $(RUN_TESTS) --tier quick --tier slow
#: sanitize            run the unit tests and some suites under ASan and UBSan, and the race suite under TSan
sanitize: deps-test-all ; $(RUN_TESTS) --tier sanitize

# Each needs all CPUs, so they run one after another, and a failure does not stop the later ones.
RELEASE_CHECKS := tidy test-tiers deb-test image-test kubernetes client-suites test-long
.PHONY: release-test test-tiers
#: release-test        run everything, for a release: all that CI runs in turns, packages, Kubernetes, long tests
release-test:
	@failed=; for check in $(RELEASE_CHECKS); do $(MAKE) $$check || failed="$$failed $$check"; done; \
	    echo "release-test: $${failed:+these failed:}$${failed:-all checks passed}"; [ -z "$$failed" ]
test-tiers: deps-test-all ; $(RUN_TESTS) --strict --tier quick --tier slow --tier sanitize

#: test-long           run the tests and checks that CI shortens at full size, with random input from SEED
test-long: deps-test-all build/weft-server build/weft-maelstrom build/history-check build/weft-sim
	WEFT_LONG=1 $(RUN_TESTS) --tier quick --tier sanitize unit-
	$(PY) test/sim/sim_test.py --full --first-seed $(SEED)
	$(PY) tools/lint/lint.py --long
	WEFT_CONCURRENCY_S=3 WEFT_BLOCKING_S=4 WEFT_PUBSUB_S=2 WEFT_RACE_S=4 WEFT_EXPIRY_KEYS=1000000 \
	WEFT_RESHARD_KEYS=1000000 WEFT_LAZYFREE_COUNT=2000000 WEFT_MEMORY_KEYS=120000 WEFT_BENCHMARK_REQUESTS=20000 \
	WEFT_EVAL_COMMANDS=20000 WEFT_EVAL_SEED=$(SEED) WEFT_ACL_DECISIONS=100000 WEFT_ACL_SEED=$(SEED) \
	    $(PY) test/run.py concurrency blocking pubsub race expiry reshard lazyfree memory client-benchmark eval acl
	$(PY) test/blackbox/clients/wire_differential_test.py --shards 2 --seed $(SEED) --streams 20000
	$(PY) test/blackbox/commands/script_test.py --timed
	for shards in 1 4; do for words in '--commands 55000' '--events --commands 12000'; do \
	    $(PY) test/differential/run.py --shards $$shards --seed $(SEED) --lenient-encodings $$words || exit 1; done; done
	$(PY) test/differential/three_nodes.py --seed $(SEED) --sequences 2000
	$(PY) test/blackbox/cluster/cluster_test.py --shards 1
	$(PY) test/apps/run.py
	$(PY) test/maelstrom/cluster.py --seed $(SEED)

#: tcl                 run Redis's own test suite in both of its modes, with the tests that `make test-all` skips
tcl: deps-test build/weft-server
	$(PY) test/tcl/run.py --seed $(SEED)
	$(PY) test/tcl/run.py --seed $(SEED) --external

#: tcl-valkey          run Valkey 9.1's test suite in external mode; the first time also on Valkey
tcl-valkey: deps-test build/weft-server ; $(PY) test/tcl/valkey.py

#: client-suites       run the test suites of redis-py and go-redis on weft and on Redis; needs micromamba or conda
client-suites: deps-test-all build/weft-server ; $(PY) test/client_suites/run.py

#: queues              run 2,000 jobs of BullMQ, Sidekiq, Celery and RQ on three nodes, also while the home is killed
queues: deps-test-all build/weft-server ; WEFT_APP_JOBS=2000 $(PY) test/apps/cluster_test.py --shards 2 \
    $(TOPOLOGY:%=--topology %)

.PHONY: topologies
#: topologies          run the suites of clients and applications on each of the four topologies, or on TOPOLOGY
topologies: deps-test-all build/weft-server
	status=0; for topology in $(or $(TOPOLOGY),single consistent active-active partitioned); do \
	    for suite in clients/redis_cli_test clients/redis_py_test clients/node_test apps/run apps/cluster_test; do \
	        $(PY) test/$$suite.py --shards 2 --topology $$topology || status=1; done; done; exit $$status

#: network             kill nodes of a cluster and break its network at random for MINUTES=10, from SEED
network: deps-test build/weft-server
	WEFT_NETWORK_S=$$(($(MINUTES) * 60)) WEFT_NETWORK_SEED=$(SEED) $(PY) test/blackbox/cluster/network_test.py --shards 2

.PHONY: soak
#: soak                churn keys on three nodes for MINUTES=60, with restarts; memory must level off; takes ARGS
soak: MINUTES = 60
soak: deps-test build/weft-server ; $(PY) test/soak/run.py --minutes $(MINUTES) --seed $(SEED) $(ARGS)

.PHONY: restarts
#: restarts            restart one writing member of three STARTS=5000 times; the cluster must keep working
restarts: STARTS = 5000
restarts: deps-test build/weft-server ; $(PY) test/soak/restarts.py --starts $(STARTS)

#: upgrade             roll clusters of the last release, which it builds once, and open the files of all releases
upgrade: deps-test ; $(RUN_TESTS) upgrade released

#: migration           migrate live from and to Redis 7.0, 8.0 and Valkey 9, with COMMANDS=500000 each, from SEED
migration: COMMANDS ?= 500000
migration: deps-test build/weft-server
	WEFT_MIGRATION_COMMANDS=$(COMMANDS) WEFT_MIGRATION_SEED=$(SEED) \
	    $(PY) test/blackbox/migration/replica_test.py --shards 4
	for shards in 1 4; do WEFT_MIGRATION_COMMANDS=$(COMMANDS) WEFT_MIGRATION_SEED=$(SEED) \
	    $(PY) test/blackbox/migration/followers_test.py --shards $$shards || exit 1; done

#: archive             run the archive tests at full size: restore after 100 machines are lost under load
archive: deps-test build/weft-server
	WEFT_KILLS=100 $(PY) test/blackbox/archive/archive_test.py --shards 2
	WEFT_SHARES_ROUNDS=100 $(PY) test/blackbox/archive/archive_shares_test.py --shards 2

#: s3                  test the archive against Ceph's S3 gateway, killing and pausing its daemons ROUNDS=5 times
ROUNDS ?= 5
s3: deps-test-all build/weft-server build/weft-bench
	WEFT_S3_ROUNDS=$(ROUNDS) $(PY) test/blackbox/archive/s3_test.py --shards 1

#: console             test the web console in Chromium, with three nodes, 10 million keys and 10,000 clients
console: deps-test-all build/weft-server ; WEFT_CONSOLE=full $(PY) test/console/run.py

#: kubernetes          test the chart and the overlays in a cluster of one machine; needs root, and micromamba or conda
kubernetes: deps-test-all build/weft-server
	$(PY) test/kubernetes/real_test.py
	WEFT_KUBERNETES=full $(PY) test/kubernetes/api_test.py
	for part in chart manifests life; do WEFT_KUBERNETES=full $(PY) test/kubernetes/$${part}_test.py || exit 1; done

#: tls-scan            scan the server's TLS port with testssl.sh, which takes a few minutes
tls-scan: deps-scan build/weft-server ; $(PY) test/tls_scan.py

#: spin                verify the Spin models of threads and of the lease, and check that they find known bugs
spin: deps-test-all ; $(PY) test/spin/run.py --long

# Each test/fuzz/<name>_fuzz.c is a libFuzzer program. Its first inputs are in test/fuzz/seeds/<name>/, and the inputs
# that a run discovers are kept in build/fuzz/corpus/<name>/.
FUZZ_SECONDS ?= 60
FUZZERS := $(patsubst test/fuzz/%_fuzz.c,%,$(wildcard test/fuzz/*_fuzz.c))
#: fuzz                run each fuzzer for FUZZ_SECONDS=60
fuzz: deps-dev ; $(Q)$(MAKE) MODE=fuzz CC=clang-22 $(FUZZERS:%=fuzz-%)
fuzz-%: build/fuzz/%_fuzz
	mkdir -p build/fuzz/corpus/$* test/fuzz/seeds/$*
	$< -max_total_time=$(FUZZ_SECONDS) -print_final_stats=1 -verbosity=0 -artifact_prefix=build/fuzz/$*- \
	    build/fuzz/corpus/$* test/fuzz/seeds/$*
$(FUZZERS:%=build/fuzz/%_fuzz): build/fuzz/%_fuzz: build/fuzz/test/fuzz/%_fuzz.o build/fuzz/libweft-sim-io.a \
    build/fuzz/libweft.a
	$(call LINK,-fsanitize=fuzzer)
