#!/bin/sh
# Builds the container image from this machine's compiler and Debian's packages; no registry is asked. `make image`.
#
#   tools/image.sh [amd64|arm64 ...]     ${IMAGE:-weft}:VERSION-ARCH for each; this machine's also :VERSION, :latest
#   tools/image.sh --root [ARCH]         only the files of the image, in build/image/ARCH/root (for the Dockerfile)
#
# IMAGE_SERVER names a server that is already built for this machine, to be used instead of compiling one.
# For another architecture than this machine's the server is cross-compiled, with the GCC 16 and the libraries that
# tools/peers.sh provides. If that compiler is not available, the other images are built, and the exit status is 3.
# Test: test/image_test.py.
set -eu
cd "$(dirname "$0")/.."
umask 022
name=${IMAGE:-weft}
version=$(/usr/bin/python3 tools/version.py)

die() { echo "image.sh: $*" >&2; exit 1; }

# Sets $cross, the prefix of the compiler's and binutils' names. It is empty for this machine's architecture.
find_compiler() {
    cross=
    [ "$arch" != "$native" ] || return 0
    mkdir -p build/image
    log=build/image/gcc-$arch.log
    cross=$(tools/peers.sh "gcc-$arch" 2>"$log") && return
    echo "image.sh: no image for $arch: $(sed -n '$s/^peers.sh: //p' "$log") (see $log)" >&2
    return 1
}

# Sets $program, $admin, and $system: the root that has their libraries, and dpkg's records of them.
compile() {
    case ${MAKEFLAGS-} in *-j*) jobs= ;; *) jobs=-j${JOBS:-$(nproc)} ;; esac
    if [ "$arch" = "$native" ] && [ -n "${IMAGE_SERVER-}" ]; then
        system='' program=$IMAGE_SERVER admin=build/release/weft-admin
        make $jobs "$admin" MODE=release
    elif [ "$arch" = "$native" ]; then
        system='' program=build/release/weft-server admin=build/release/weft-admin
        make $jobs "$program" "$admin" MODE=release
    else
        system=$(WEFT_PEERS=$PWD/build/image tools/peers.sh "sysroot-$arch") program=build/$arch/weft-server
        admin=build/$arch/weft-admin
        modules=$system/usr/lib/$triplet/pkgconfig:$system/usr/share/pkgconfig
        PKG_CONFIG_SYSROOT_DIR=$system PKG_CONFIG_LIBDIR=$modules \
            make $jobs "$program" "$admin" OUT="build/$arch" MACHINE="$machine" CC="${cross}gcc" WERROR= \
            EXTRA_CFLAGS="--sysroot=$system -B$system/usr/lib/$triplet -idirafter $system/usr/include/$triplet"
    fi
    tools/check_linking.sh "$program" "$admin"
}

# credit <system> <package>: its licence, and its version where scanners of images look for it.
credit() {
    install -D -m 644 "$1/usr/share/doc/$2/copyright" "$root/usr/share/doc/$2/copyright"
    awk -v RS= "/^Package: $2\n/ && /\nArchitecture: ($arch|all)\n/" "$1/var/lib/dpkg/status" \
        >"$root/var/lib/dpkg/status.d/$2"
}

credit_library() {
    list=$(grep -l "/lib/$triplet/$1\$" "$system"/var/lib/dpkg/info/*.list) || die "no package has $1"
    list=$(basename "$list" .list)
    credit "$system" "${list%:*}"
}

# Copies the shared libraries that a file needs, and those that they need.
add_libraries() {
    for library in $(readelf -d "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
        [ ! -e "$root/lib/$triplet/$library" ] || continue
        from=$system/usr/lib/$triplet/$library
        [ -e "$from" ] || from=$system/lib/$triplet/$library
        install -D -m 755 "$from" "$root/lib/$triplet/$library"
        credit_library "$library"
        add_libraries "$from"
    done
}

make_root() {
    rm -rf "$root"
    mkdir -p "$root/usr/bin" "$root/etc/ssl/certs" "$root/var/lib/dpkg/status.d"
    mkdir -m 1777 "$root/data" # for whichever user the container is given
    "${cross}strip" --strip-debug -o "$root/usr/bin/weft-server" "$program"
    "${cross}strip" --strip-debug -o "$root/usr/bin/weft-admin" "$admin"
    chmod 755 "$root/usr/bin/weft-server" "$root/usr/bin/weft-admin"
    add_libraries "$program"
    add_libraries "$admin"
    loader=$(readelf -l "$program" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
    mkdir -p "$root${loader%/*}"
    ln -sr "$root/lib/$triplet/${loader##*/}" "$root$loader"

    # Mozilla's authorities, and not this machine's bundle, which may have its owner's.
    awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    printf 'root:x:0:0::/:/nonexistent\nweft:x:999:999::/data:/nonexistent\n' >"$root/etc/passwd"
    printf 'root:x:0:\nweft:x:999:\n' >"$root/etc/group"
    echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
    cp /etc/os-release /etc/debian_version "$root/etc"

    PREFIX=/usr DESTDIR=$root tools/install.sh --manual

    # What is inside the program.
    credit_library liblua5.1.a
    credit_library libxxhash.a
    credit '' ca-certificates
    cp -R /usr/share/common-licenses "$root/usr/share"
}

# The Dockerfile's last stage, with the files from here.
make_image() {
    sed -n 's,^COPY .*,COPY root/ /,; /^FROM scratch/,$p' Dockerfile >"$root/../Dockerfile"
    set -- --tag "$name:$version-$arch"
    [ "$arch" != "$native" ] || set -- "$@" --tag "$name:$version" --tag "$name:latest"
    # Podman's own format has no health check.
    BUILDAH_FORMAT=docker tools/engine.sh build --quiet --platform "linux/$arch" "$@" \
        --build-arg "REVISION=$(git describe --always --dirty --abbrev=40 2>/dev/null || :)" "build/image/$arch"
    echo "$name:$version-$arch"
}

native=$(dpkg --print-architecture) || die "this needs Debian. Elsewhere: docker build -t weft ."
only_root='' status=0
[ "${1-}" != --root ] || { only_root=1 && shift; }
for arch in ${*:-$native}; do
    case $arch in
    amd64) machine=x86_64 ;;
    arm64) machine=aarch64 ;;
    *) die "unknown architecture '$arch' (amd64 and arm64 are known)" ;;
    esac
    triplet=$machine-linux-gnu root=build/image/$arch/root
    find_compiler || { status=3 && continue; }
    compile
    make_root
    if readelf -d "$program" | grep -q libhttp_parser; then
        echo "image.sh: warning: this image has http-parser, which is unmaintained. For one with llhttp, use" \
            "'docker build -t weft .', or install libllhttp-dev (Debian 13 or later) and build again" >&2
    fi
    [ -n "$only_root" ] || make_image
done
exit $status
