# Formatting and static checks.

#= Check the source
.PHONY: format tidy lint
#: format              format the C sources with clang-format
format: deps-lint
	$(Q)clang-format-22 -i $(shell find src tools -name '*.[ch]') \
	    $(wildcard sim/io/*.[ch] bench/*.[ch] test/unit/*/*.[ch] test/fuzz/*.[ch])
#: tidy                check layering, size limits, formatting, generated files and the manual's links
tidy: deps-lint $(OBJ) $(MAINS:%.c=$(OUT)/%.o) ; tools/tidy.py
#: lint                run the linters on what differs from the last release, on FILES='a.c b.py', or with FILES=--all
lint: deps-lint $(TABLES) ; @$(PY) tools/lint/lint.py $(FILES)
