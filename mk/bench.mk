# Benchmarks and tuning. See docs/internals/benchmarks.md and docs/operate/tuning.md.

# Libraries that benchmarks and tests load into the server with LD_PRELOAD.
build/bench/%.so: bench/preload/%.c | deps
	$(call SHOW,CC)
	@mkdir -p $(@D)
	$(Q)$(CC) -D_GNU_SOURCE -std=gnu23 $(WARN) -O2 -shared -fPIC -o $@ $< -ldl -lpthread

$(OUT)/repair-bench: $(OUT)/bench/repair/main.o $(LIB)
	$(call LINK)

#= Measure and tune
.PHONY: bench scale bench-stalls bench-repair truth evolve evolve-evidence
#: bench               compare weft with Redis and Valkey
bench: all
	bench/run.sh

#: scale               take Redis and each topology through its life at 10 million keys; RSS must stay within its bound
scale: deps-test build/weft-server build/weft-bench ; $(PY) bench/scale.py $(ARGS)

#: bench-stalls        measure client waits during expiry, freeing, eviction and resharding; needs an idle machine
bench-stalls: deps-test build/weft-server ; $(PY) bench/stalls.py $(ARGS)

#: bench-repair        measure the bytes and CPU time of Merkle repair, on KEYS=1000000 keys
bench-repair: $(OUT)/repair-bench ; $< $(KEYS)

#: truth               compare estimates of hot keys and memory by prefix with exact counts, on 10 million keys
truth: build/weft-server
	$(PY) bench/truth.py

#: evolve              search for a better configuration for PROFILE=bench/profiles/cache.profile; takes ARGS
PROFILE ?= bench/profiles/cache.profile
evolve: build/weft-server build/weft-bench build/weft-tune ; @build/weft-tune --profile $(PROFILE) $(ARGS)

#: evolve-evidence     compare that search with random search and Optuna; needs an idle machine for 15 minutes
evolve-evidence: build/weft-server build/weft-bench
	@tools/deps.sh tuning
	@$(PY) bench/tuning.py $(ARGS)
