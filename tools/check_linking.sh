#!/bin/sh
# Fails with one line if a program depends on its compiler's directory or run-time libraries. The package and the image
# hold only Debian's libraries, and GCC 16 may come from elsewhere.
#
#   tools/check_linking.sh PROGRAM...
#
# Test: test/install_test.py.
set -eu
for program; do
    dynamic=$(LC_ALL=C readelf -d "$program")
    path=$(echo "$dynamic" | sed -n 's/.*(R\(UN\)\?PATH).*\[\(.*\)\]/\2/p' | head -n 1)
    library=$(echo "$dynamic" | sed -n 's/.*(NEEDED).*\[\(\(libgcc_s\|libatomic\)\..*\)\]/\1/p' | head -n 1)
    if [ -n "$path" ]; then
        echo "$program looks for libraries in $path, so it cannot be packaged: docs/start/install.md#gcc-16" >&2
        exit 1
    elif [ -n "$library" ]; then
        echo "$program needs the compiler's $library, so it cannot be packaged" >&2
        exit 1
    fi
done
