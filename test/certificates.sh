#!/bin/sh
# Certificates for tests and measurements: certificates.sh DIR [NAME[:DAYS[:RSA-BITS]] ...]
#
# Makes ca.crt and ca.key if there is none, and NAME.crt and NAME.key for each name: signed by it, with the name as
# common name, valid for 127.0.0.1 and DAYS (30), of the curve P-256 or with an RSA key. Takes some milliseconds each.
set -eu
cd "$1"
shift
exec 2>openssl.log
curve='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1'
[ -e ca.crt ] || openssl req -x509 $curve -nodes -keyout ca.key -out ca.crt -days 30 -subj /CN=authority \
    -addext keyUsage=critical,keyCertSign,cRLSign
for wanted in "$@"; do
    IFS=: read -r name days bits <<EOT
$wanted
EOT
    key=$curve
    [ -z "$bits" ] || key="-newkey rsa:$bits"
    openssl req $key -nodes -keyout "$name.key" -out "$name.csr" -subj "/CN=$name"
    printf 'subjectAltName=IP:127.0.0.1,DNS:localhost,URI:urn:user:%s\n' "$name" >"$name.ext"
    openssl x509 -req -in "$name.csr" -CA ca.crt -CAkey ca.key -CAcreateserial -days "${days:-30}" -out "$name.crt" \
        -extfile "$name.ext"
    rm "$name.csr" "$name.ext"
done
