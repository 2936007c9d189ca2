#!/bin/sh
# Drives Nginx in a web server or load balancer.
set -eu

# Workers that accept connections. One that is shutting down has a longer title.
workers() {
    for file in $(grep -ls '^nginx: worker process' "$@" || true); do
        title=
        # The file has no line end, and its process may have ended.
        read -r title 2> /dev/null < "$file" || true
        case $title in '' | *'shutting down'*) ;; *) echo "$file" ;; esac
    done
}

steady() {
    ticks=
    for tens in 0 1 2 3 4 5 6 7 8 9; do
        for ones in 0 1 2 3 4 5 6 7 8 9; do ticks="$ticks /dev/shm/steady/$tens$ones"; done
    done
    mkdir -p $ticks
}

# Workers read password files through the group 65534. On Alpine that is not their group nogroup, so their user joins it.
join_group() {
    ! grep -q '^nogroup:[^:]*:65534:' /etc/group || return 0
    grep -q '^roost-workers:' /etc/group || echo 'roost-workers:x:65534:nobody' >> /etc/group
}

case $1 in
start)
    # A balancer that may move learns its DNS server only here.
    sed -n 's/^nameserver \([0-9.]*\)$/resolver \1 valid=1s ipv6=off;/p' /etc/resolv.conf | head -n 1 > /dev/shm/resolver.conf
    rm -f /dev/shm/relay.*
    join_group
    steady
    # The store's image has a module that discards 1xx responses of backends. Other images run without it.
    module=/usr/lib/nginx/modules/ngx_http_skip_interim_module.so
    [ -f "$module" ] || module=
    exec nginx -c /etc/roost/nginx.conf -g "daemon off;${module:+ load_module $module;}"
    ;;
check)
    trial=/dev/shm/trial.$$
    trap 'rm -rf "$trial"' EXIT
    (umask 077 && mkdir -p "$trial")
    tar -xmf - -C "$trial"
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
