# Man pages, installation, the Debian package and the container image. See docs/start/install.md.

PREFIX     ?= /usr/local
SYSCONFDIR ?= /etc
INSTALL    := PREFIX='$(PREFIX)' SYSCONFDIR='$(SYSCONFDIR)' DESTDIR='$(DESTDIR)' tools/install.sh
MANUALS    := $(patsubst docs/man/%.in,build/man/%,$(wildcard docs/man/*.in))

all: $(MANUALS)
# These pages include their program's --help.
build/man/weft-compare.1: tools/compare
build/man/weft-compare.1: PROGRAM = tools/compare
build/man/weft-admin.1: build/weft-admin docs/reference/weft-admin.md
build/man/weft-bench.1: build/weft-bench
build/man/weft-tune.1: build/weft-tune
build/man/%: PROGRAM = build/$(basename $*)
build/man/%: docs/man/%.in tools/gen_man.py tools/gen_config.py src/config/directives.json src/base/version.h | deps
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)$(PY) tools/gen_man.py $< $(PROGRAM) > $@.new && mv $@.new $@

#= Install and package
.PHONY: install uninstall deb deb-test image image-test newcomer portable
#: install             install what `make` built under PREFIX=/usr/local, with a systemd unit; takes DESTDIR
install: ; @$(INSTALL)
#: uninstall           remove the installed files, but keep configuration and data
uninstall: ; @$(INSTALL) --remove

#: deb                 build the Debian package, build/weft_*.deb
deb:
	@tools/deps.sh deb
	$(Q)$(MAKE) $(if $(filter -j%,$(MAKEFLAGS)),,-j$(shell nproc)) build/weft-server $(MANUALS)
	@tools/deb.sh
#: deb-test            check the package and its server, then install and purge it on a fresh Debian; needs root
deb-test: deb
	@tools/deps.sh test-all && tools/deps.sh deb-test && tools/deps.sh podman
	$(PY) test/deb_test.py

#: image               build the container image IMAGE=weft with Podman or Docker; takes IMAGE_ARCH='amd64 arm64'
image: deps ; +@tools/image.sh $(IMAGE_ARCH)
#: image-test          build the image, also the other architecture's if its GCC 16 is available, and test it
image-test: deps-test build/weft-server
	+tools/image.sh amd64 arm64 || test $$? = 3
	$(PY) test/image_test.py

#: newcomer            time the quick starts on an empty Debian; takes ARGS='run source migration tuning image deb kind'; needs root
newcomer: deps
	@tools/deps.sh newcomer && tools/deps.sh podman
	$(PY) test/newcomer.py $(ARGS)

#: portable            build and serve in fresh roots of Debian 12, 13 and testing; takes ARGS='13 --test'; needs root
portable: deps
	@tools/deps.sh portable
	$(PY) test/portable.py $(ARGS)
