# Targets that run the deterministic simulator. mk/build.mk builds it.

#= Simulate
.PHONY: sim hunt sim-mixed spread sim-home sim-determinism coverage doctor trace-page mutants mutants-mechanical
#: sim                 run the regression seeds, and more seeds of each kind than `make test-all`, from SEED
sim: build/weft-sim ; $(PY) test/sim/sim_test.py --full --first-seed $(SEED)

#: hunt                look for failing seeds for MINUTES=10, from SEED
hunt: build/weft-sim ; build/weft-sim --seed $(SEED) --hunt $(MINUTES) --jobs $(JOBS)

#: sim-mixed           test all features together on COUNT=10000 short seeds and a twentieth as many full ones
sim-mixed: COUNT ?= 10000
sim-mixed: build/weft-sim
	build/weft-sim --mixed --seed $(SEED) --count $(COUNT) --jobs $(JOBS)
	build/weft-sim --mixed --full --seed $(SEED) --count $$((($(COUNT) + 19) / 20)) --jobs $(JOBS)

#: spread              test placement on COUNT=10000 short seeds and a twentieth as many full ones, from SEED
spread: COUNT ?= 10000
spread: build/weft-sim
	build/weft-sim --spread --seed $(SEED) --count $(COUNT) --jobs $(JOBS)
	build/weft-sim --spread --full --seed $(SEED) --count $$((($(COUNT) + 19) / 20)) --jobs $(JOBS)

#: sim-home            test home keys on COUNT=10000 short seeds and a twentieth as many full ones, from SEED
sim-home: COUNT ?= 10000
sim-home: build/weft-sim
	build/weft-sim --home --seed $(SEED) --count $(COUNT) --jobs $(JOBS)
	build/weft-sim --home --full --seed $(SEED) --count $$((($(COUNT) + 19) / 20)) --jobs $(JOBS)

#: sim-determinism     check that COUNT=100 seeds give the same hashes twice, with gcc and clang, -O0 to -O2
sim-determinism: COUNT ?= 100
sim-determinism: deps-dev build/weft-sim
	$(Q)$(MAKE) MODE=sim-O0 build/sim-O0/weft-sim
	$(Q)$(MAKE) MODE=sim-clang CC=clang-22 build/sim-clang/weft-sim
	$(PY) test/sim/determinism.py --first-seed $(SEED) --count $(COUNT)

#: coverage            measure the lines and branches that COUNT=100 seeds reach, alone and with the unit tests
coverage: COUNT ?= 100
coverage: deps-test
	$(Q)$(MAKE) MODE=coverage build/coverage/weft-sim build/coverage/weft-server build/coverage/weft-maelstrom unit
	$(PY) test/coverage.py --seeds $(COUNT)

#: doctor              measure how often DOCTOR is right in 1,008 incidents and 1,000 healthy runs, from SEED
doctor: build/weft-sim
	build/weft-sim --doctor incident --seed $(SEED) --count 1008
	build/weft-sim --doctor healthy --seed $(SEED) --count 1000

#: trace-page          run all tests of the trace viewer in Chromium
trace-page: deps-test-all build/weft-sim ; $(PY) test/sim/trace_page_test.py

# For ARGS, see `tools/mutants.py --help` and `tools/mutate.py --help`.
#: mutants             report which deliberate bugs in src/base/mutants.def the simulator catches
mutants: build/weft-sim ; $(PY) tools/mutants.py $(ARGS)

#: mutants-mechanical  do the same for COUNT=300 random changes to src/, chosen by SEED, with SEEDS=5 runs each
mutants-mechanical: COUNT ?= 300
mutants-mechanical: deps ; $(PY) tools/mutate.py --seed $(SEED) --count $(COUNT) --seeds $(or $(SEEDS),5) $(ARGS)
