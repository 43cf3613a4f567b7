#!/bin/sh
# Packs what `make` has built as build/weft_VERSION_ARCH.deb, by debhelper and deploy/debian. `make deb`.
#
#   tools/deb.sh [FOLDER]      works in FOLDER/deb, and leaves the package in FOLDER [build]
#
# The version is the server's and the time of the last commit, so that apt takes a later build for an upgrade;
# DEB_VERSION names another. Test: test/deb_test.py.
set -eu
cd "$(dirname "$0")/.."
umask 022
export WEFT_SOURCE="$PWD"
out=${1:-build}
time=$(git log -1 --format=%ct 2>/dev/null || stat -c %Y build/release/weft-server)
version=$(/usr/bin/python3 tools/version.py)
version=${DEB_VERSION:-$version+$(date -u -d "@$time" +%Y%m%d.%H%M%S)}

tools/check_linking.sh build/release/weft-server build/release/weft-admin build/release/weft-bench
rm -rf "$out/deb" "$out"/weft_*.deb
mkdir -p "$out/deb/weft"
cp -R deploy/debian "$out/deb/weft"
cat >"$out/deb/weft/debian/changelog" <<END
weft ($version) unstable; urgency=medium

  * Built from the source tree, whose history lists the changes.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -u -R -d "@$time")
END
# Nothing is compiled, so Debian's own compiler (build-essential) is not needed.
(cd "$out/deb/weft" && MAKEFLAGS='' dpkg-buildpackage --build=binary --no-sign --no-pre-clean \
    --ignore-builtin-builddeps) >"$out/deb/log" 2>&1 || { cat "$out/deb/log" >&2; exit 1; }
cp "$out"/deb/weft_*.deb "$out"
ls "$out"/weft_*.deb
