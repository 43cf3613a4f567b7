#!/bin/sh
# weft beside Redis in containers with the same limits. See compare.py (--help) and docs/internals/benchmarking.md.
#   bench/containers/run.sh memory | three-way | persistent [--rounds 5] [--seconds 3] [--cpus 2]
set -eu
here=$(dirname "$0")
"$here/../../tools/deps.sh" build
exec python3 "$here/compare.py" "$@"
