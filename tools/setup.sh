#!/bin/sh
# Makes what the service needs and no list of files can hold: the user weft, and a first configuration. What is there
# stays as it is. Installed as share/weft/setup, beside the configuration that it copies; `make install` and the Debian
# package run it as root.
#
#   setup /etc/weft/weft.conf
#
# The port is 6379, unless something listens there, or a Redis or Valkey is installed and will at the next boot. Then it
# is the next one that is free. Tests: test/install_test.py, test/deb_test.py.
set -eu
PATH=$PATH:/usr/sbin:/sbin # which a plain su leaves out
conf=${1:?usage: setup CONFIGURATION}
folder=$(dirname "$conf")

is_taken() {
    grep -qs "^ *[0-9]*: [0-9A-F]*:$(printf %04X "$1") [0-9A-F:]* 0A " /proc/net/tcp /proc/net/tcp6
}

group=--user-group
if getent group weft >/dev/null; then group=--gid=weft; fi
id weft >/dev/null 2>&1 ||
    useradd --system "$group" --no-create-home --home-dir /var/lib/weft --shell /usr/sbin/nologin weft
if [ -e "$conf" ] || [ -L "$conf" ]; then exit 0; fi

port=6379
if command -v redis-server >/dev/null || command -v valkey-server >/dev/null; then port=6380; fi
while is_taken $port; do port=$((port + 1)); done

# It may hold a password, and CONFIG REWRITE replaces it: both are the service's alone. Root writes nothing
# in that folder, where the service could lay a link in its way.
install -d -m 750 -o weft -g weft "$folder"
sed "s/^port .*/port $port/; s/^# tls-port .*/# tls-port $((port + 1))/" "$(dirname "$0")/weft.conf" |
    setpriv --reuid weft --regid weft --clear-groups sh -c 'umask 027; cat >"$1"' sh "$conf"
[ $port = 6379 ] || echo "Port 6379 belongs to another server."
echo "weft is configured in $conf, for port $port."
