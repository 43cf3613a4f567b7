# weft's build. `make help` lists the targets. The rules are in mk/, one file for each topic.
#
# Each build mode (MODE=release, debug, asan, sim, ...) has its own directory, build/<mode>. The programs that you run
# are links named build/weft-*.

MODE ?= release
OUT  := build/$(MODE)
PY   := /usr/bin/python3

# Parameters that several targets share.
SEED    ?= 1
MINUTES ?= 10
JOBS    ?= $(shell nproc 2>/dev/null || echo 1)
# A unit program that finds SEED in its environment replays that seed alone.
unexport SEED

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:

# A file may use the variables of those before it. `make help` follows this order, too.
PARTS := $(patsubst %,mk/%.mk,output flags deps generate build run test sim check bench package)
include $(PARTS)

# In these files "#= " starts the heading of a group, and "#: " a target's line. Its text starts in column 24.
#= Other
.PHONY: clean help
#: clean               remove build/
clean: ; rm -rf build
#: help                print this list
help:
	@echo 'A build prints one line for each file. V=1 prints the full commands, and -s prints nothing.'
	@echo 'NAME=value below is a parameter with its default. SEED=1 is the first random seed.'
	@echo 'JOBS is the number of CPUs that tests and hunts use, by default all.'
	@sed -n 's/^#= \(.*\)/\n\1:/p; s/^#: /    make /p' $(PARTS) Makefile
