# Running weft from the source tree, and the default number of jobs.

#= Run
.PHONY: run cluster
#: run                 build the server and run it; pass options as in ARGS='--port 7000'
run: deps-run build/weft-server
	build/weft-server $(ARGS)
#: cluster             run three nodes with TOPOLOGY=active-active, or SITES=2, on a network that you can break (README.md)
cluster: deps-run build/weft-server ; @$(PY) tools/cluster.py $(TOPOLOGY:%=--topology %) $(SITES:%=--sites %) $(ARGS)

# `make`, `make all`, `make run` and `make cluster` use one job per CPU, unless you choose a number with -j.
#
# This applies only to a single goal. `make clean all` must run in order, and make gives its standard input to only one
# job at a time, so the server must be the only job left when it starts.
#
# make 4.3 does not show -j in $(MAKEFLAGS) at this point. It lets a -j on the command line override the one set here,
# but not a -j from the environment or from a parent make, so look for that one.
GOALS := $(or $(MAKECMDGOALS),all)
ifeq ($(GOALS),$(filter all run cluster,$(firstword $(GOALS))))
ifeq ($(filter -j% --jobs%,$(MAKEFLAGS) $(shell printenv MAKEFLAGS GNUMAKEFLAGS)),)
MAKEFLAGS += -j$(shell nproc 2>/dev/null || echo 1)
endif
endif
