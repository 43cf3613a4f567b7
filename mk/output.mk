# What a build prints: one short line for each file, the full commands with V=1, or nothing with -s.
#
# A recipe that builds a file starts with $(call SHOW,LABEL) and puts $(Q) before each command. Neither hides what the
# commands themselves print, so warnings and errors always appear. `make -n` shows the commands in every case.

ifeq ($(V),1)
Q    :=
SHOW  =
else
Q    := @
# The first word of MAKEFLAGS holds the one-letter options.
SHOW  = $(if $(findstring s,$(firstword -$(MAKEFLAGS))),,@printf '  %-4s %s\n' $1 $@)
MAKEFLAGS += --no-print-directory
endif
