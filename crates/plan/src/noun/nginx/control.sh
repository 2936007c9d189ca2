#!/bin/sh
# Drives Nginx in a web server or load balancer.
set -eu

# Workers that accept connections. One that is shutting down has a longer title.
workers() { grep -lsx -z 'nginx: worker process *' "$@" || true; }
steady() { mkdir -p /dev/shm/steady && (cd /dev/shm/steady && mkdir -p $(seq -w 0 99)); }

case $1 in
start)
    # A balancer that may move learns its DNS server only here.
    sed -n 's/^nameserver \([0-9.]*\)$/resolver \1 valid=1s ipv6=off;/p' /etc/resolv.conf | head -n 1 > /dev/shm/resolver.conf
    rm -f /dev/shm/relay.*
    steady
    exec nginx -c /etc/roost/nginx.conf -g 'daemon off;'
    ;;
check)
    trial=$(mktemp -d -p /dev/shm)
    trap 'rm -rf "$trial"' EXIT
    tar -xm -C "$trial"
    nginx -t -q -e /dev/null -c "$trial/nginx.conf" || exit 78
    ;;
apply)
    # Old workers close idle connections, and a client that sends just then loses its request. While this directory is missing, every
    # answer asks the client to close the connection itself. Workers notice that within a hundredth of a second.
    trap steady EXIT
    rm -rf /dev/shm/steady
    sleep 0.01
    old=$(workers /proc/[0-9]*/cmdline)
    [ -n "$old" ]
    kill -HUP 1
    while [ -n "$(workers $old)" ]; do sleep 0.02; done
    ;;
status)
    # Established connections whose local port is one that Nginx listens on.
    awk '{ split($2, own, ":") } $4 == "0A" { listens[own[2]] } $4 == "01" { open[own[2]]++ }
        END { for (port in listens) sum += open[port]; printf "{\"connections\": %d}\n", sum }' /proc/net/tcp
    ;;
esac
