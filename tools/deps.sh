#!/bin/sh
# Installs the Debian packages that are needed for something and missing. Usage: deps.sh PURPOSE, one of those below.
# With nothing missing it only reads dpkg's list. Where there is no dpkg, it names what the build lacks.
# `deps.sh list-libraries` prints the libraries' packages. Test: test/deps_test.py.
set -eu
APT_WAIT_S=1800

# llhttp where it is packaged, else its predecessor. One that is installed will do, which saves asking apt.
http_package() {
    for package in libllhttp-dev libhttp-parser-dev; do
        if dpkg-query -W -f '${db:Status-Abbrev}\n' $package 2>/dev/null | grep -q ^ii; then
            echo $package
            return
        fi
    done
    if apt-cache show libllhttp-dev 2>/dev/null | grep -q ^Filename; then
        echo libllhttp-dev
    else
        echo libhttp-parser-dev
    fi
}

libraries="libc6-dev liburing-dev libssl-dev libxxhash-dev libzstd-dev libjansson-dev libpcre2-dev liblua5.1-0-dev HTTP"
libraries="$libraries libstemmer-dev libutf8proc-dev"
with_http() { echo "$1" | sed "s/HTTP/$(http_package)/"; }
build="binutils make python3 pkgconf ca-certificates $libraries"
run="$build redis-tools"
test="$run libcmocka-dev libfuse3-dev libfaketime redis-server python3-redis python3-yaml tcl tcl-tls"
test="$test iproute2 procps openssl curl git"
s3="radosgw ceph-mon ceph-osd openssl"
lint="git clang-tidy-22 clang-format-22 flake8 mypy shellcheck"
# Node.js is not listed, because Debian's is too old. test/support/npm.py checks for it.
all="$test $s3 $lint chromium spin prometheus python3-prometheus-client python3-pytest"
all="$all ruby-sidekiq python3-celery python3-rq"
all="$all php-cli php-redis php-illuminate-queue php-illuminate-redis php-illuminate-cache php-illuminate-events"
dev="$test clang-format-22 clang-22 libclang-rt-22-dev"
scan="$build openssl testssl.sh"
case "${1:-build}" in
build) want=$build ;;
run) want=$run ;;
test) want=$test ;;
test-all) want=$all ;;
s3) want=$s3 ;;
dev) want=$dev ;;
lint) want="$build libcmocka-dev libfuse3-dev $lint" ;;
deb) want="$build debhelper" ;;
newcomer) want="mmdebstrap git iproute2" ;;
portable) want="mmdebstrap git iproute2 slirp4netns" ;;
deb-test) want="lintian mmdebstrap" ;;
scan) want=$scan ;;
podman) want="podman runc uidmap slirp4netns fuse-overlayfs iptables" ;;
list-libraries) with_http "$libraries"; exit ;;
tuning) want="$build python3-optuna" ;;
*)
    echo "usage: deps.sh build|run|test|test-all|s3|dev|lint|deb|deb-test|newcomer|portable|scan|tuning|podman" >&2
    exit 2
    ;;
esac

if ! command -v dpkg-query >/dev/null; then
    missing=$(
        for program in "${CC:-cc}" /usr/bin/python3 "${PKG_CONFIG:-pkg-config}"; do
            command -v "${program%% *}" >/dev/null || echo "$program"
        done
        "$(dirname "$0")/libraries.sh" missing 2>/dev/null
    )
    [ -n "$missing" ] || exit 0
    echo "Install these with your package manager, the libraries with their headers:" >&2
    echo "$missing" | sed 's/^/    /' >&2
    exit 1
fi

# What is neither a package that is installed nor a program that came another way.
list_missing() {
    want=$(with_http "$want")
    # shellcheck disable=SC2086
    have=$(dpkg-query -W -f '${db:Status-Abbrev}${Package}\n' $want 2>/dev/null | sed -n 's/^ii *//p' | tr '\n' ' ')
    for package in $want; do
        case " $have " in *" $package "*) continue ;; esac
        case $package in
        make | clang*-22) program=$package ;;
        pkgconf) program=pkg-config ;;
        redis-tools) program=redis-cli ;;
        *) program= ;;
        esac
        if [ -z "$program" ] || ! command -v "$program" >/dev/null; then printf ' %s' "$package"; fi
    done
}

[ -n "$(list_missing)" ] || exit 0
# One at a time: several makes may have come here. The lock is on this file.
exec 9<"$0"
flock 9
missing=$(list_missing)
[ -n "$missing" ] || exit 0
sudo=""
if [ "$(id -u)" != 0 ]; then
    sudo=sudo
    command -v sudo >/dev/null || {
        echo "Required packages are missing, and sudo is not available. Run as root: apt-get install$missing" >&2
        exit 1
    }
fi

# Runs apt-get, and again while another apt holds a lock. apt's own timeout covers only dpkg's lock, not those of the
# package lists and of the downloads.
apt_get() {
    waited=0
    until errors=$($sudo env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get "$@" 2>&1 >/dev/null); do
        if [ $waited -ge $APT_WAIT_S ] || ! echo "$errors" | grep -q '^E.*Could not get lock'; then
            echo "$errors" >&2
            exit 1
        fi
        [ $waited -gt 0 ] || echo "Waiting for another apt: $(echo "$errors" | sed -n 's/^E.*Could not get lock //p')"
        sleep 1
        waited=$((waited + 1))
    done
    [ -z "$errors" ] || echo "$errors" >&2
}

apt_get update -q
missing=$(list_missing) # now apt knows whether llhttp is packaged
[ -n "$missing" ] || exit 0
echo "Installing missing packages (this can take several minutes, without output):$missing"
# Waiting here keeps the policy below from affecting another apt's services.
# shellcheck disable=SC2086
apt_get install --download-only -y -q --no-install-recommends $missing
# redis-server's package starts a service on 6379; the tests want only its binary.
policy=/usr/sbin/policy-rc.d
made_policy=""
trap '[ -z "$made_policy" ] || $sudo rm -f "$policy"' EXIT
trap 'exit 130' INT TERM HUP
if [ ! -e "$policy" ]; then
    made_policy=1
    printf '#!/bin/sh\nexit 101\n' | $sudo tee "$policy" >/dev/null
    $sudo chmod +x "$policy"
fi
# shellcheck disable=SC2086
apt_get install -y -q --no-install-recommends $missing
