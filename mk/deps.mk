# Installs missing Debian packages. tools/deps.sh has the lists, and takes a lock so that only one installation runs at
# a time. When nothing is missing, it costs one query to dpkg.

.PHONY: deps deps-run deps-test deps-test-all deps-lint deps-dev deps-scan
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
