#!/bin/sh
# Installs the Debian packages that are needed for something and missing. Usage: deps.sh PURPOSE, one of those below.
# With nothing missing it is one look at dpkg's list. Where there is no dpkg, it leaves packages to you.
set -eu
build="gcc make python3 liburing-dev libssl-dev libxxhash-dev libzstd-dev libjansson-dev liblua5.1-0-dev"
build="$build libhttp-parser-dev ca-certificates"
run="$build redis-tools"
test="$run chromium libcmocka-dev spin redis-server python3-redis python3-pytest"
test="$test libfuse3-dev iproute2 nodejs npm tcl tcl-tls procps ruby-sidekiq python3-celery python3-rq"
s3="radosgw ceph-mon ceph-osd openssl"
test="$test libfaketime $s3"
test="$test prometheus python3-prometheus-client python3-yaml curl"
lint="git clang-tidy flake8 mypy shellcheck eslint"
test="$test $lint"
dev="$test clang clang-format"
scan="$build openssl testssl.sh"
case "${1:-build}" in
build) want=$build ;;
run) want=$run ;;
test) want=$test ;;
s3) want=$s3 ;;
dev) want=$dev ;;
lint) want="$build libcmocka-dev libfuse3-dev $lint" ;;
deb) want="$build debhelper build-essential" ;;
newcomer) want="mmdebstrap git iproute2" ;;
deb-test) want="lintian mmdebstrap" ;;
scan) want=$scan ;;
podman) want="podman runc uidmap slirp4netns fuse-overlayfs iptables" ;;
cross-amd64) want="gcc-x86-64-linux-gnu libc6-dev-amd64-cross" ;;
cross-arm64) want="gcc-aarch64-linux-gnu libc6-dev-arm64-cross" ;;
tuning) want="$build python3-optuna" ;;
*) echo "usage: deps.sh build|run|test|s3|dev|lint|deb|deb-test|newcomer|scan|tuning|podman|cross-ARCH" >&2; exit 2 ;;
esac
command -v dpkg-query >/dev/null || exit 0

# What is neither a package that is installed nor a program that came another way.
list_missing() {
    # shellcheck disable=SC2086
    have=$(dpkg-query -W -f '${db:Status-Abbrev}${Package}\n' $want 2>/dev/null | sed -n 's/^ii *//p' | tr '\n' ' ')
    for package in $want; do
        case " $have " in *" $package "*) continue ;; esac
        case $package in
        gcc | make | npm | clang | clang-format) program=$package ;;
        nodejs) program=node ;;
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
echo "Installing missing packages (this can take several minutes, without output):$missing"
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
$sudo apt-get update -q >/dev/null
# shellcheck disable=SC2086
$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends $missing >/dev/null
