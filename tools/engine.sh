#!/bin/bash
# Runs Podman or Docker with these arguments, in its own place: signals and the exit status pass.
#
#   tools/engine.sh run --rm weft --version
#
# Which one: $WEFT_ENGINE; else Podman, if it is installed; else Docker, if its daemon answers; else Podman is
# installed. It is given what it needs on hosts where its defaults fail. Test: test/image_test.py.
set -eu
engine=${WEFT_ENGINE:-podman}
if [ -z "${WEFT_ENGINE-}" ] && ! command -v podman >/dev/null; then
    if docker info >/dev/null 2>&1; then engine=docker; else "$(dirname "$0")/deps.sh" podman >&2; fi
fi
[ "${engine##*/}" = podman ] || exec "$engine" "$@"

# The timers of health checks are systemd's.
[ -d /run/systemd/system ] || export DISABLE_HC_SYSTEMD=true
before=()
# crun refuses hosts that have both versions of cgroups.
if [ -e /sys/fs/cgroup/unified ] && command -v runc >/dev/null; then before=(--runtime runc); fi
# Root's containers get a million open files, which fails where not even root may raise a limit.
case ${1-} in
run | create | build)
    if [ "$EUID" = 0 ] && ! (ulimit -Hn 1048576) 2>/dev/null; then
        files=$(ulimit -Hn) processes=$(</proc/sys/kernel/pid_max) # to which Podman lowers its own
        [ "$(ulimit -Hu)" = unlimited ] || processes=$((processes < $(ulimit -Hu) ? processes : $(ulimit -Hu)))
        set -- "$1" --ulimit "nofile=$files:$files" --ulimit "nproc=$processes:$processes" "${@:2}"
    fi
    ;;
esac
exec "$engine" "${before[@]}" "$@"
