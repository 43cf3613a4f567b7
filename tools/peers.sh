#!/bin/sh
# Real servers to compare weft with, unpacked privately.
#
#   tools/peers.sh redis8|valkey9|redis7     prints the path of that server's start script; exit 1 and a
#                                            sentence on stderr if it is not to be had
#   tools/peers.sh valkey8                   the same for Debian 13's Valkey, whose valkey.conf is tested
#   tools/peers.sh valkey9-debian            the same for Debian forky's, which matches the source of its Tcl suite
#   tools/peers.sh redis88                   the same for Redis 8.8, which comes from conda-forge (see kubernetes)
#   tools/peers.sh redis|valkey              the same for conda-forge's newest; without a conda program, Debian's
#   tools/peers.sh victoria-metrics          the same for a program of Debian 13 that tests talk to (PROGRAMS)
#   tools/peers.sh qemu-user                 prints the folder that has qemu-aarch64 and qemu-x86_64
#   tools/peers.sh containerd                prints a root with containerd, runc, the CNI plugins and busybox, and
#                                            writes <cache>/bin/nft
#   tools/peers.sh kubernetes                prints the directory that has Kubernetes, etcd and CoreDNS. They come
#                                            from conda-forge, through micromamba, mamba or conda
#   tools/peers.sh helm                      prints the path of Helm, which comes from there too
#   tools/peers.sh pytest                    prints the path of a Python from there, for the tests of redis-py
#   tools/peers.sh sysroot-arm64|-amd64      prints a root with the libraries that weft is built against, for that
#                                            architecture and this machine's release of Debian
#   tools/peers.sh gcc-arm64|-amd64          prints the prefix of conda-forge's GCC 16 and binutils for it
#   tools/peers.sh                           the three servers, one "name path" line each (those to be had)
#   tools/peers.sh check                     starts each of them and asks for a PING
#
# What it does: makes a root of its own under ${WEFT_PEERS:-~/.cache/weft-peers}/<peer>, with its own apt state
# (sources, lists, cache), resolves and downloads the server, its tools and the shared libraries they need from
# the Debian mirror that this machine already uses, unpacks them with dpkg -x, and writes start scripts into
# <cache>/bin that run each program through its own dynamic loader and C library. The system's own apt and dpkg
# state, services and libraries are never touched, and no root rights are needed.
#
#   <cache>/bin/redis8-server  redis8-cli  redis8-benchmark  redis8-check-rdb  redis8-check-aof
#   <cache>/bin/valkey9-server ...       redis7-server ...
#   <cache>/<peer>/root                  the unpacked packages (etc/redis/redis.conf is Debian's stock file)
#
# Where from: redis7 is Debian 12's (or, without a mirror, an installed redis-server 7.0), redis8 is Debian 13's
# (trixie). valkey9 is conda-forge's; without a conda program it is Debian forky's, else sid's. Whatever CI uses comes
# from a stable release of Debian, or has an exact version. Delete <cache>/<peer> to fetch a newer build.
# Tests: test/sources_test.py. `tools/peers.sh check` pings each one that is to be had.

set -eu

cache=${WEFT_PEERS:-${HOME:-/root}/.cache/weft-peers}
bin=$cache/bin
PROGRAMS="victoria-metrics prometheus-redis-exporter kubectl" # each is the name of its package, too
CONDA_OPENSSL=openssl==3.6.5
conda=$(command -v micromamba || command -v mamba || command -v conda || :)

say() { printf 'peers.sh: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# The mirror this machine uses for its main archive ($1 = debian) or for security updates ($1 = debian-security).
mirror() {
    {
        cat /etc/apt/sources.list /etc/apt/sources.list.d/*.list 2>/dev/null |
            sed -n 's/^deb[[:space:]]\+\(\[[^]]*\][[:space:]]*\)\?\([^[:space:]]\+\).*/\2/p'
        cat /etc/apt/sources.list.d/*.sources 2>/dev/null | sed -n 's/^URIs:[[:space:]]*//p' | tr ' \t' '\n\n'
    } | sed 's,/*$,,' | grep -E "/$1\$" | head -n 1
}

# Runs an apt program with the private configuration of root $1.
private_apt() {
    apt_dir=$1
    shift
    APT_CONFIG=$apt_dir/apt.conf LC_ALL=C "$@"
}

# Writes into $1 an apt configuration for the suites $3...; $2 is "signed" or "trusted".
write_apt_config() {
    dir=$1
    trust=$2
    shift 2
    mkdir -p "$dir/etc/apt/apt.conf.d" "$dir/etc/apt/preferences.d" "$dir/etc/apt/sources.list.d" \
        "$dir/etc/apt/trusted.gpg.d" "$dir/var/lib/apt/lists/partial" "$dir/var/cache/apt/archives/partial" \
        "$dir/var/lib/dpkg"
    : >"$dir/var/lib/dpkg/status"
    # Proxies and the like carry over from the system; hooks, pins and sources do not.
    apt-config dump 2>/dev/null | grep '^Acquire::' >"$dir/etc/apt/apt.conf.d/00acquire" || :
    {
        printf 'Dir "%s/";\nDir::State::status "%s/var/lib/dpkg/status";\n' "$dir" "$dir"
        printf 'APT::Sandbox::User "root";\nAPT::Install-Recommends "false";\nAcquire::Languages "none";\n'
        [ -z "${arch-}" ] || printf 'APT::Architecture "%s";\nAPT::Architectures { "%s"; };\n' "$arch" "$arch"
    } >"$dir/apt.conf"
    opts="trusted=yes"
    [ "$trust" = signed ] && opts="signed-by=/usr/share/keyrings/debian-archive-keyring.gpg"
    : >"$dir/etc/apt/sources.list"
    for suite in "$@"; do
        case $suite in
            *-security) uri=$(mirror debian-security) ;;
            *) uri=$(mirror debian) ;;
        esac
        [ -n "$uri" ] && printf 'deb [%s] %s %s main\n' "$opts" "$uri" "$suite" >>"$dir/etc/apt/sources.list"
    done
    [ -s "$dir/etc/apt/sources.list" ]
}

# Package lists of the suites into $1: with signatures if the system's keyring knows them, else without.
update_lists() {
    dir=$1
    shift
    write_apt_config "$dir" signed "$@" || { say "no Debian mirror in /etc/apt/sources.list*"; return 1; }
    if private_apt "$dir" apt-get -qq update >"$dir/update.log" 2>&1 && ! grep -q '^[WE]:' "$dir/update.log"; then
        return 0
    fi
    if ! grep -qE 'NO_PUBKEY|not signed|GPG error|signatures' "$dir/update.log"; then
        say "cannot read $* from the mirror: $(grep -m 1 '^[WE]:' "$dir/update.log" || echo 'see update.log')"
        return 1
    fi
    say "warning: this system's Debian keyring does not know the keys of $*; going on without checking signatures"
    write_apt_config "$dir" trusted "$@"
    private_apt "$dir" apt-get -qq update >"$dir/update.log" 2>&1 && return 0
    say "cannot read $* from the mirror: $(grep -m 1 '^[WE]:' "$dir/update.log" || echo 'see update.log')"
    return 1
}

# One start script $1 that runs program $3 (as argv[0] $4) of root $2 through that root's own loader.
write_wrapper() {
    # Not a link: Debian 12's is absolute, and would lead to this machine's loader.
    loader=$(find "$2/lib/" "$2/usr/lib/" -type f -name 'ld-linux*.so.*' 2>/dev/null | head -n 1)
    [ -n "$loader" ] || { say "no dynamic loader in $2"; return 1; }
    libs=
    for dir in "$2"/usr/lib/*-linux-gnu* "$2"/lib/*-linux-gnu* "$2"/usr/lib "$2"/lib; do
        [ -d "$dir" ] && libs=$libs${libs:+:}$dir
    done
    argv0=
    # Debian 12's loader and later know --argv0; redis-check-rdb is redis-server looking at its name.
    [ "$3" = "$4" ] || argv0="--argv0 $4"
    printf '#!/bin/sh\nexec "%s" --inhibit-cache --library-path "%s" %s "%s" "$@"\n' \
        "$loader" "$libs" "$argv0" "$2/usr/bin/$3" >"$1.new"
    chmod 755 "$1.new"
    mv "$1.new" "$1"
}

# Notes the package $1 and its files in the folder $2, as dpkg does.
record() {
    mkdir -p "$2/info"
    { dpkg-deb -f "$1" && printf 'Status: install ok installed\n\n'; } >>"$2/status"
    dpkg-deb --fsys-tarfile "$1" | tar -t | cut -c 2- >"$2/info/$(dpkg-deb -f "$1" Package).list"
}

# download <top> <package>...: unpacks them into <top>/root; its lists are up to date.
download() {
    into=$1
    shift
    # Of all that an installation would bring, the libraries are what the programs need.
    private_apt "$into/apt" apt-get -s --no-install-recommends install "$@" \
        >"$into/resolve.log" 2>&1 || { say "cannot resolve $1: $(tail -n 1 "$into/resolve.log")"; return 1; }
    named=$(printf '\\|%s' "$@")
    packages=$(sed -n "s/^Inst \(lib[^ ]*\|zlib1g$named\) (\([^ ]*\) .*/\1=\2/p" "$into/resolve.log" | sort -u)
    (cd "$into/debs" && private_apt "$into/apt" apt-get -qq download $packages) >"$into/download.log" 2>&1 ||
        { say "cannot download $1: $(tail -n 1 "$into/download.log")"; return 1; }
    for deb in "$into"/debs/*.deb; do
        dpkg-deb -x "$deb" "$into/root" || return 1
        record "$deb" "$into/root/var/lib/dpkg"
    done
    rm -rf "$into/debs" "$into/apt/var" # lists and packages are of no more use
}

# prepare <name> <suites>...: an empty $top with the lists of these suites.
prepare() {
    top=$cache/$1
    shift
    rm -rf "$top"
    mkdir -p "$top/apt" "$top/debs" "$top/root" "$bin"
    update_lists "$top/apt" "$@"
}

# unpack <peer> <version prefix> <redis|valkey> <suites>...: 0 if <cache>/bin/<peer>-server runs afterwards.
unpack() {
    peer=$1
    want=$2
    kind=$3
    shift 3
    prepare "$peer" "$@" || return 1

    version=$(private_apt "$top/apt" apt-cache policy $kind-server | sed -n 's/^  Candidate: \([0-9]*:\)\?//p')
    case $version in
        $want*) ;;
        *) say "$* offers $kind-server ${version:-(none)}, wanted $want"; return 1 ;;
    esac
    download "$top" $kind-server $kind-tools || return 1

    for tool in server cli benchmark; do
        write_wrapper "$bin/$peer-$tool" "$top/root" "$kind-$tool" "$kind-$tool" || return 1
    done
    for tool in check-rdb check-aof; do
        write_wrapper "$bin/$peer-$tool" "$top/root" "$kind-server" "$kind-$tool" || return 1
    done
    runs "$peer" "$want"
}

# The same start scripts for the <kind>-server that is installed on this machine, if its version is the one wanted.
use_installed() {
    "$3-server" --version 2>/dev/null | grep -q "v=$2" || return 1
    say "using the installed $3-server"
    for tool in server cli benchmark check-rdb check-aof; do
        path=$(command -v "$3-$tool") || continue
        printf '#!/bin/sh\nexec "%s" "$@"\n' "$path" >"$bin/$1-$tool"
        chmod 755 "$bin/$1-$tool"
    done
}

# Does <cache>/bin/<peer>-server start, and is it the version wanted?
runs() {
    [ -x "$bin/$1-server" ] && "$bin/$1-server" --version 2>/dev/null | grep -q "v=$2"
}

# Provides one peer; its path on stdout.
provide() {
    if [ "$1" = valkey9 ] && [ -n "$conda" ]; then
        from_conda valkey-9.1.0 "Valkey 9.1" valkey-server==9.1.0 $CONDA_OPENSSL && echo "$top/bin/valkey-server"
        return
    fi
    case $1 in
        redis7) want=7.0 ;;
        redis8) want=8.0 ;;
        valkey8) want=8.1 ;;
        valkey9) want=9. ;;
        *) die "unknown peer '$1' (redis7, redis8, valkey8 and valkey9 are known)" ;;
    esac
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        if ! runs "$1" $want; then
            command -v apt-get >/dev/null || die "no apt-get here: $1 comes from Debian's packages"
            case $1 in
                redis7)
                    unpack redis7 $want redis bookworm bookworm-security || use_installed redis7 $want redis || exit 1
                    ;;
                redis8) unpack redis8 $want redis trixie trixie-security || exit 1 ;;
                valkey8) unpack valkey8 $want valkey trixie trixie-security || exit 1 ;;
                valkey9) unpack valkey9 $want valkey forky || unpack valkey9 $want valkey sid || exit 1 ;;
            esac
            runs "$1" $want || die "$1 was unpacked but does not run: $("$bin/$1-server" --version 2>&1 | tail -n 1)"
        fi
    ) 9>"$cache/$1.lock" || return 1
    echo "$bin/$1-server"
}

# Provides one of PROGRAMS; its path on stdout.
provide_program() {
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        [ ! -x "$cache/$1-trixie/$1" ] || exit 0
        prepare "$1-trixie" trixie && download "$top" "$1" && write_wrapper "$top/$1" "$top/root" "$1" "$1"
    ) 9>"$cache/$1.lock" || return 1
    echo "$cache/$1-trixie/$1"
}

# Provides the libraries of tools/deps.sh for the architecture $1; the path of their root on stdout.
provide_sysroot() {
    arch=$1
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        [ ! -e "$cache/sysroot-$arch/done" ] || exit 0
        release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
        prepare "sysroot-$arch" "$release" "$release-security" || exit 1
        download "$top" linux-libc-dev $("$(dirname "$0")/deps.sh" list-libraries) || exit 1
        # Absolute links, such as Debian 12's libm.so, would lead out of the root.
        find "$top/root" -lname '/*' | while read -r link; do ln -sfnr "$top/root$(readlink "$link")" "$link"; done
        [ -e "$top/root/lib" ] || ln -s usr/lib "$top/root/lib"
        [ -e "$top/root/lib64" ] || ln -s usr/lib64 "$top/root/lib64"
        : >"$top/done"
    ) 9>"$cache/sysroot-$arch.lock" || return 1
    echo "$cache/sysroot-$arch/root"
}

# Debian 13's: Debian 12's takes memory for each page of the address space that weft reserves. They are static.
provide_qemu() {
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        [ -e "$cache/qemu-user/done" ] || { prepare qemu-user trixie && download "$top" qemu-user && : >"$top/done"; }
    ) 9>"$cache/qemu-user.lock" || return 1
    echo "$cache/qemu-user/root/usr/bin"
}

# Of this machine's release: runc executes itself, so it cannot run through another loader.
provide_containerd() {
    command -v apt-get >/dev/null || die "no apt-get here: containerd comes from Debian's packages"
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        [ ! -e "$cache/containerd/done" ] || exit 0
        release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
        prepare containerd "$release" "$release-security" &&
            download "$top" containerd runc containernetworking-plugins busybox-static nftables &&
            write_wrapper "$bin/nft" "$top/root" ../sbin/nft nft && : >"$top/done"
    ) 9>"$cache/containerd.lock" || return 1
    echo "$cache/containerd/root"
}

# from_conda <directory> <what it is> <package>...: installs the packages in <cache>/<directory>, which becomes $top.
from_conda() {
    top=$cache/$1
    what=$2
    shift 2
    mkdir -p "$bin" || die "cannot write to $cache"
    (
        flock 9
        [ ! -e "$top/done" ] || exit 0
        [ -n "$conda" ] || die "$what comes from conda-forge, and none of micromamba, mamba and conda is in PATH"
        rm -rf "$top"
        "$conda" create -y -q -p "$top" --override-channels -c conda-forge "$@" >&2 ||
            die "cannot install $what from conda-forge"
        : >"$top/done"
    ) 9>"$top.lock"
}

# Debian has no Kubernetes servers.
provide_kubernetes() {
    version=1.34
    from_conda "kubernetes-$version" "Kubernetes $version" "kubernetes-server=$version" "kubernetes-node=$version" \
        "kubernetes-client=$version" etcd coredns && echo "$top/bin"
}

# provide_gcc <conda's platform> <machine>. No stable release of Debian has GCC 16.
provide_gcc() {
    from_conda "gcc-16-$2" "GCC 16 for $2" "gcc_impl_$1=16"
    rm -f "$top"/lib/gcc/*/*/specs # they add only an RPATH into $top
    echo "$top/bin/$2-conda-linux-gnu-"
}

# Debian has no Helm.
provide_helm() {
    from_conda helm-4.2.0 "Helm 4" kubernetes-helm==4.2.0 && echo "$top/bin/helm"
}

# Debian has no Redis after 8.0.
provide_redis88() {
    from_conda redis-8.8.0 "Redis 8.8" redis-server==8.8.0 $CONDA_OPENSSL && echo "$top/bin/redis-server"
}

# Debian 12's pytest-asyncio is too old for redis-py. The third and later lines are dependencies of the first two.
provide_pytest() {
    from_conda pytest-9.1.1 pytest python==3.12.15 pytest==9.1.1 pytest-asyncio==1.4.0 pytest-timeout==2.4.0 \
        mock==5.2.0 numpy==2.5.4 pyjwt==2.15.1 cryptography==50.0.2 requests==2.34.2 packaging==26.3 ujson==6.0.0 \
        pluggy==1.7.0 iniconfig==2.3.1 pygments==2.21.0 typing_extensions==4.16.0 cffi==2.1.1 urllib3==2.8.0 \
        idna==3.20 charset-normalizer==3.5.2 $CONDA_OPENSSL && echo "$top/bin/python"
}

# provide_newest <redis|valkey> <Debian's peer>
provide_newest() {
    from_conda "$1-newest" "The newest $1" "$1-server" && echo "$top/bin/$1-server" && return
    say "taking Debian's instead"
    conda=
    provide "$2"
}

# Starts the peer $1, whose server is $2, on a socket of its own, asks it for a PING and its version, stops it.
check() {
    dir=$(mktemp -d)
    "$2" --port 0 --unixsocket "$dir/s" --save '' --dir "$dir" >"$dir/log" 2>&1 &
    pid=$!
    tries=0
    until [ -S "$dir/s" ] || [ $tries -ge 50 ]; do
        sleep 0.1
        tries=$((tries + 1))
    done
    answer=$("${2%server}cli" -s "$dir/s" ping 2>&1) || :
    version=$("${2%server}cli" -s "$dir/s" info server 2>&1 | tr -d '\r' |
        sed -n 's/^\(redis\|valkey\)_version:\(.*\)/\2/p' | tail -n 1)
    kill $pid 2>/dev/null || :
    wait $pid 2>/dev/null || :
    rm -rf "$dir"
    echo "$1 $version: $answer"
    [ "$answer" = PONG ]
}

if [ $# -gt 1 ]; then
    die "usage: tools/peers.sh [redis|redis7|redis8|redis88|valkey|valkey8|valkey9|check|sysroot-ARCH|qemu-user|" \
        "gcc-ARCH|valkey9-debian|containerd|kubernetes|helm|pytest|one of: $PROGRAMS]"
elif [ "${1-}" = check ]; then
    failed=0
    for name in redis7 redis8 valkey9; do
        path=$(provide $name) && { check $name "$path" || failed=1; }
    done
    exit $failed
elif [ "${1-}" = sysroot-amd64 ] || [ "${1-}" = sysroot-arm64 ]; then
    provide_sysroot "${1#sysroot-}"
elif [ "${1-}" = gcc-amd64 ]; then
    provide_gcc linux-64 x86_64
elif [ "${1-}" = gcc-arm64 ]; then
    provide_gcc linux-aarch64 aarch64
elif [ "${1-}" = redis ]; then
    provide_newest redis redis8
elif [ "${1-}" = valkey ]; then
    provide_newest valkey valkey9
elif [ "${1-}" = valkey9-debian ]; then
    conda=
    provide valkey9
elif [ "${1-}" = pytest ]; then
    provide_pytest
elif [ "${1-}" = qemu-user ]; then
    provide_qemu
elif [ "${1-}" = containerd ] || [ "${1-}" = kubernetes ] || [ "${1-}" = helm ] || [ "${1-}" = redis88 ]; then
    "provide_$1"
elif [ $# -eq 1 ]; then
    case " $PROGRAMS " in
        *" $1 "*) provide_program "$1" ;;
        *) provide "$1" ;;
    esac
else
    found=1
    for name in redis7 redis8 valkey9; do
        if path=$(provide $name); then
            echo "$name $path"
            found=0
        fi
    done
    exit $found
fi
