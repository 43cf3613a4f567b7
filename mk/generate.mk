# Generated sources, in build/gen. All build modes share them.

TABLES := $(addprefix build/gen/,command_table.c config_table.c metric_table.c)

build/gen/command_table.c: tools/gen_commands.py $(wildcard src/command/table/*.json) | deps
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)$(PY) tools/gen_commands.py

build/gen/config_table.c: tools/gen_config.py src/config/directives.json | deps
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)$(PY) tools/gen_config.py

build/gen/metric_table.c: tools/gen_metrics.py src/telemetry/metrics.json | deps
	$(call SHOW,GEN)
	$(Q)$(PY) tools/gen_metrics.py
build/gen/metric_ids.h: build/gen/metric_table.c ;

# The commit, for --version and INFO. A tree without git history takes it from REVISION. The file is replaced only when
# its text changes, so that nothing is linked needlessly.
REVISION ?= $(shell [ ! -e .git ] || git describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null)
COMMIT_C := const char weft_commit[] = "$(or $(REVISION),unknown)";
build/gen/commit.c: $(if $(findstring $(COMMIT_C),$(file <build/gen/commit.c)),,FORCE)
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)echo '$(COMMIT_C)' > $@

# The web console, which is compiled into the server.
build/gen/console_files.c: tools/gen_console.py src/config/directives.json $(wildcard src/console/pages/*) | deps
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)$(PY) tools/gen_console.py > $@.new && mv $@.new $@

# The trace viewer, which is compiled into the simulator.
build/gen/trace_page.html: tools/trace_page.py $(wildcard sim/trace/page/*) | deps
	$(call SHOW,GEN)
	@mkdir -p $(@D)
	$(Q)$(PY) tools/trace_page.py --template > $@.new && mv $@.new $@
