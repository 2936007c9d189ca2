#!/bin/sh
# Drives Nginx in a web server or load balancer.
set -eu

# The store's image has a module that discards 1xx responses of backends. Other images run without it.
module=/usr/lib/nginx/modules/ngx_http_skip_interim_module.so
[ -f "$module" ] || module=
directives="daemon off;${module:+ load_module $module;}"

# Prints those of these processes that are workers and accept connections. One that is shutting down has a longer title.
accepting() {
    for process in "$@"; do
        title=
        # The file has no line end, and its process may have ended.
        read -r title 2> /dev/null < "$process/cmdline" || true
        case $title in *'shutting down'*) ;; 'nginx: worker process'*) echo "$process" ;; esac
    done
}

# Prints the accepting workers of a master process.
workers() {
    accepting $(grep -ls "^PPid:[[:space:]]*$1\$" /proc/[0-9]*/status | sed 's,/status$,,')
}

# Waits up to ten seconds for the workers of a master process that is still starting. The arguments are a command that prints its id.
await_workers() {
    tries=500
    until [ -n "$(workers "$("$@")")" ]; do
        [ $((tries -= 1)) -gt 0 ]
        sleep 0.02
    done
}

# Makes a master process load its configuration, and waits until its old workers accept no more connections.
reload() {
    old=$(workers "$1")
    [ -n "$old" ]
    kill -HUP "$1"
    while [ -n "$(accepting $old)" ]; do sleep 0.02; done
}

# Prints a checksum of the files that the front reads.
front_checksum() {
    set --
    for file in /etc/roost/*; do
        case ${file##*/} in control | router.conf | routes.conf) ;; *) set -- "$@" "$file" ;; esac
    done
    sha256sum "$@" | sha256sum
}

router_pid() {
    cat /dev/shm/router.pid 2> /dev/null || echo none
}

# Prints the new routes, and the old ones that they lack. The front uses those until it has reloaded. One with a CA is left out,
# because that file may be gone.
merged_routes() {
    { cat /etc/roost/routes.conf; grep -sv ssl_trusted_certificate /dev/shm/routes.conf || true; } | awk '!seen[$1 $2 $3 $4]++'
}

# Makes the router load the routes on standard input.
load_routes() {
    cat > /dev/shm/routes.next
    mv /dev/shm/routes.next /dev/shm/routes.conf
    await_workers router_pid
    reload "$(router_pid)"
    for counter in /dev/shm/requests.guard-????????????????-???-???; do
        grep -qF "$counter" /dev/shm/routes.conf || rm -f "$counter"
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

# The agent frees the lines of the response log that it has counted. Without an agent, they must not take more than half of /dev/shm.
limit_responses() {
    blocks=$(stat -c %b /dev/shm/responses 2> /dev/null) || return 0
    [ "$blocks" -lt 65536 ] || : > /dev/shm/responses
}

limit_responses
case $1 in
start)
    # A balancer that may move learns its DNS server only here.
    sed -n 's/^nameserver \([0-9.]*\)$/resolver \1 valid=1s ipv6=off;/p' /etc/resolv.conf | head -n 1 > /dev/shm/resolver.conf
    rm -f /dev/shm/relay.* /dev/shm/route* /dev/shm/inline.conf
    join_group
    steady
    front_checksum > /dev/shm/front.checksum
    if [ -f /etc/roost/routes.conf ]; then
        cat /etc/roost/routes.conf > /dev/shm/routes.conf
        : > /dev/shm/router.started
        /etc/roost/control router < /dev/null &
        while sleep 10; do limit_responses; done < /dev/null &
        await_workers router_pid
    fi
    exec nginx -c /etc/roost/nginx.conf -g "$directives"
    ;;
router)
    # The container ends only with the front, so this loop restarts the router. It first ends the workers of a killed one.
    while :; do
        rm -f /dev/shm/route.* /dev/shm/router.pid
        setsid nginx -c /etc/roost/router.conf -g "$directives" &
        wait $! || true
        kill -KILL "-$!" 2> /dev/null || true
        sleep 0.1
    done
    ;;
check)
    trial=/dev/shm/trial.$$
    trap 'rm -rf "$trial"' EXIT
    (umask 077 && mkdir -p "$trial")
    tar -xmf - -C "$trial"
    sed -i '/^include .dev.shm.inline/d' "$trial/nginx.conf"
    nginx -t -q -e /dev/null -c "$trial/nginx.conf" || exit 78
    if [ -s "$trial/routes.conf" ]; then
        sed "s,/dev/shm/routes.conf,$trial/routes.conf,; s,/dev/shm/router.pid,$trial/pid," "$trial/router.conf" > "$trial/tried.conf"
        nginx -t -q -e /dev/null -c "$trial/tried.conf" || exit 78
    fi
    ;;
apply)
    await_workers echo 1
    checksum=$(front_checksum)
    if [ -e /dev/shm/router.started ] && [ "$checksum" = "$(cat /dev/shm/front.checksum 2> /dev/null)" ]; then
        load_routes < /etc/roost/routes.conf
        exit
    elif [ -e /dev/shm/router.started ]; then
        merged_routes | load_routes
    elif [ -f /etc/roost/routes.conf ]; then
        # A process that this command starts would end with it, so a container without a router gets one at its next start.
        { echo "log_format counter '';"; sed 's,location / {,include pass.conf; &,' /etc/roost/routes.conf; } > /dev/shm/inline.conf
    fi
    # Old workers close idle connections, and a client that sends just then loses its request. While this directory is missing, every
    # answer asks the client to close the connection itself. Workers notice that within a hundredth of a second.
    trap steady EXIT
    rm -rf /dev/shm/steady /dev/shm/front.checksum
    sleep 0.01
    reload 1
    # Nginx may have read newer files than those of the checksum.
    [ "$checksum" != "$(front_checksum)" ] || echo "$checksum" > /dev/shm/front.checksum
    ;;
status)
    # Established connections whose local port is one that Nginx listens on.
    awk '{ split($2, own, ":") } $4 == "0A" { listens[own[2]] } $4 == "01" { open[own[2]]++ }
        END { for (port in listens) sum += open[port]; printf "{\"connections\": %d}\n", sum }' /proc/net/tcp
    ;;
esac
