#!/bin/sh
# Fails with one line unless the compiler, given as the arguments, is GCC 16 or later. clang 22 or later passes too,
# for the fuzzers and the simulator's determinism check. Test: test/deps_test.py.
set -eu
advice="See docs/start/install.md#gcc-16 for how to get it from conda-forge"
if ! versions=$(echo __GNUC__ __clang_major__ | "$@" -E -P -x c - 2>/dev/null); then
    echo "weft needs GCC 16, but '$*' does not run. $advice" >&2
    exit 1
fi
case $versions in
*' __clang_major__') name=GCC version=${versions% *} oldest=16 ;;
*) name=clang version=${versions#* } oldest=22 ;;
esac
if ! [ "$version" -ge $oldest ] 2>/dev/null; then
    echo "weft needs GCC 16, but '$*' is $name $version. $advice" >&2
    exit 1
fi
