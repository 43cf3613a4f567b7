#!/bin/sh
# Finds the libraries that weft is built against, with pkg-config.
#
#   tools/libraries.sh cflags     prints the compiler's flags
#   tools/libraries.sh libs       prints the linker's flags
#   tools/libraries.sh missing    prints a line for each library that is absent or too old
#
# CC names the compiler. PKG_CONFIG and pkg-config's own variables, such as PKG_CONFIG_PATH, apply.
# Test: test/deps_test.py.
set -eu
pkg_config=${PKG_CONFIG:-pkg-config}
found='' missing='' cflags='' libs=''

# Adds the first of these modules that exists to $found, and leaves its name in $module.
find_any() {
    for module; do
        "$pkg_config" --exists "$module" || continue
        module=${module%% *} found="$found $module"
        return
    done
    module=''
    return 1
}

note_missing() { missing="$missing$1
"; }

# Whether the compiler finds this library file. CC may have options.
linker_has() {
    # shellcheck disable=SC2086
    [ -e "$(${CC:-cc} -print-file-name="$1" 2>/dev/null)" ]
}

find_any 'liburing >= 2.3' || note_missing 'liburing 2.3 or later'
find_any 'openssl >= 3' || note_missing 'OpenSSL 3 or later'
find_any 'libxxhash >= 0.8' || note_missing 'xxHash 0.8 or later'
find_any 'libzstd >= 1.4' || note_missing 'Zstandard 1.4 or later'
find_any jansson || note_missing Jansson
find_any 'libpcre2-8 >= 10.32' || note_missing 'PCRE2 10.32 or later'
find_any libutf8proc || note_missing utf8proc

# http-parser and libstemmer have no pkg-config file.
if find_any 'libllhttp >= 9.1' 'llhttp >= 9.1'; then
    cflags=-DWEFT_LLHTTP
elif linker_has libhttp_parser.so; then
    libs=-lhttp_parser
else
    note_missing 'llhttp 9.1 or later, or http-parser'
fi
if linker_has libstemmer.so; then
    libs="$libs -lstemmer"
else
    note_missing libstemmer
fi

find_any lua5.1 lua-5.1 lua51 'lua >= 5.1 lua < 5.2' || note_missing 'Lua 5.1'
lua=$module

# Lua is linked statically where that is possible, so that the installed server needs no Lua package.
# src/script/intern.h explains the --wrap, which only a static library allows.
lua_libs() {
    for flag in $("$pkg_config" --libs "$lua"); do
        case $flag in
        -llua*) ! linker_has "lib${flag#-l}.a" || flag="-l:lib${flag#-l}.a -Wl,--wrap=luaS_newlstr" ;;
        esac
        printf ' %s' "$flag"
    done
}

case ${1-} in
missing) printf %s "$missing" ;;
cflags | libs)
    [ -z "$missing" ] || { printf 'These libraries and their headers are missing:\n%s' "$missing" >&2; exit 1; }
    # With -isystem, the compiler does not warn about the libraries' headers.
    # shellcheck disable=SC2086
    if [ "$1" = cflags ]; then
        echo "$cflags $("$pkg_config" --cflags $found)" | sed 's/ -I/ -isystem /g'
    else
        echo "$libs $("$pkg_config" --libs ${found% *})$(lua_libs)"
    fi
    ;;
*) echo 'usage: libraries.sh cflags|libs|missing' >&2; exit 2 ;;
esac
