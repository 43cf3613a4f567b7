# Installs missing Debian packages. tools/deps.sh has the lists, and takes a lock so that only one installation runs at
# a time. When nothing is missing, it costs one query to dpkg.

DEPS := deps deps-run deps-test deps-test-all deps-lint deps-dev deps-scan
.PHONY: compiler $(DEPS)
# Debian's stable releases do not have GCC 16, so it is checked for and not installed.
COMPILER_PROBLEM = $(shell tools/compiler.sh $(CC) 2>&1)
compiler: ; @:$(if $(COMPILER_PROBLEM),$(error $(COMPILER_PROBLEM)))
$(DEPS): compiler
deps: ; @tools/deps.sh build
deps-run: ; @tools/deps.sh run
deps-test: ; @tools/deps.sh test
deps-test-all: ; @tools/deps.sh test-all
deps-lint: ; @tools/deps.sh lint
deps-dev: ; @tools/deps.sh dev
deps-scan: ; @tools/deps.sh scan

# Every file waits for `deps`. The packages for running include those for building, so install them all in one go.
ifneq ($(filter run cluster,$(MAKECMDGOALS)),)
deps: deps-run
endif
