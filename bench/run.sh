#!/bin/sh
# `make bench`: weft beside the real servers. See bench/run.py (--help) and docs/internals/benchmarks.md.
#   PEERS="redis valkey /path/to/other-server"  ROUNDS=3  SECONDS=2  SET=quick|full  SECTIONS="speed memory"
cd "$(dirname "$0")/.." && exec python3 bench/run.py "$@"
