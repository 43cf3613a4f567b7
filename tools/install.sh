#!/bin/sh
# Puts what `make` has built in its places, or removes it again (--remove; configuration and data stay). The Debian
# package is made of the same list. Needs no network. `make install` calls it with
#
#   PREFIX      all files go there, and the unit names it
#   SYSCONFDIR  weft/weft.conf goes there, if there is none yet
#   DESTDIR     put in front of every path, but not into the unit: for packages. The package then has to run
#               share/weft/setup when it is installed, which makes the user and the configuration
#
# With --manual it installs only the manual and the licence, for the container image.
#
# Without root and DESTDIR there is no service. Test: test/install_test.py.
set -eu
case $PREFIX in /*) ;; *) echo "PREFIX must be an absolute path" >&2; exit 1 ;; esac
case $DESTDIR in '' | /*) ;; *) DESTDIR=$PWD/$DESTDIR ;; esac
cd "$(dirname "$0")/.."
top=$DESTDIR$PREFIX
unit=$top/lib/systemd/system/weft.service

# Runs `$1 MODE SOURCE PLACE` for each file.
each_file() {
    for file in build/release/weft-server build/release/weft-admin build/release/weft-bench build/weft-tune; do
        $1 755 "$file" "bin/${file##*/}"
    done
    $1 755 tools/compare bin/weft-compare
    for file in docs/man/*.in; do
        page=$(basename "$file" .in)
        $1 644 "build/man/$page" "share/man/man${page##*.}/$page"
    done
    $1 755 tools/setup.sh share/weft/setup
    $1 644 tools/weft.conf share/weft/weft.conf
    for file in bench/profiles/*; do $1 644 "$file" "share/weft/${file#bench/}"; done
    for file in deploy/grafana/* deploy/datadog/* deploy/prometheus/*; do
        $1 644 "$file" "share/weft/${file#deploy/}"
    done
    each_manual_file "$1"
}
# The same for the manual and the files that it links to. They keep the layout of the source tree, so that links work.
each_manual_file() {
    for file in LICENSE README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md \
        $(find docs -type f ! -path 'docs/man/*') bench/profiles/* $(find deploy -type f ! -path 'deploy/debian/*'); do
        $1 644 "$file" "share/doc/weft/$file"
    done
}
check() { [ -e "$2" ] || { echo "$2 is not built yet: run make first (not as root)" >&2; exit 1; }; }
put() { install -D -m "$1" "$2" "$top/$3"; }
remove() { rm -f "$top/$3"; }

if [ "${1-}" = --remove ]; then
    each_file remove
    rm -f "$unit"
    find "$top/share/weft" "$top/share/doc/weft" -type d -empty -delete 2>/dev/null || :
    exit 0
fi
if [ "${1-}" = --manual ]; then
    each_manual_file put
    exit 0
fi
each_file check
each_file put
echo "weft-server, weft-admin, weft-bench, weft-tune and weft-compare are in $top/bin."
if [ -z "$DESTDIR" ] && [ "$(id -u)" != 0 ]; then
    echo "Not running as root, so the systemd service was not installed."
    exit 0
fi

sed "s,@PREFIX@,$PREFIX,g; s,@SYSCONFDIR@,$SYSCONFDIR,g" tools/weft.service.in | install -D -m 644 /dev/stdin "$unit"
[ -z "$DESTDIR" ] || exit 0
"$top/share/weft/setup" "$SYSCONFDIR/weft/weft.conf"
case $PREFIX in
/usr | /usr/local) echo "To start the service: systemctl daemon-reload && systemctl enable --now weft" ;;
*) echo "To start the service: systemctl enable --now $unit" ;;
esac
