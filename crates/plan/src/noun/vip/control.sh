#!/bin/bash
# Drives keepalived for one floating IP, in the server's own network.
set -euo pipefail
read -r address own < /etc/roost/addresses

# The interface whose subnet has this address.
interface() { ip -o -4 route show match "$1" scope link | awk '$1 != "default" { name = $3 } END { print name }'; }

# Puts what only the server knows, and the password, in front of the configuration.
configure() {
    local holds speaks
    holds=$(interface "$address")
    speaks=$(interface "$own")
    [[ -n $holds ]] || { echo "no interface of this server has the subnet of $address" >&2 && exit 1; }
    umask 077
    {
        printf '$HOLDS=%s\n$SPEAKS=%s\n' "$holds" "${speaks:-$holds}"
        printf '$PASSWORD=%s\n' "$(base64 -w 0 /etc/roost/password | cut -c 1-8)"
        cat /etc/roost/keepalived.conf
    } > /dev/shm/next.conf
    keepalived --config-test -f /dev/shm/next.conf
    mv /dev/shm/next.conf /dev/shm/keepalived.conf
}

# A keepalived that hangs or has crashed does not remove its address. It gets two seconds to do so.
give_up() {
    kill $main 2> /dev/null || true
    for _ in {1..40}; do kill -0 $main 2> /dev/null && sleep 0.05 || break; done
    ip -4 address flush to "$address/32"
}

case $1 in
start)
    # A keepalived that was killed has left its address behind.
    ip -4 address flush to "$address/32"
    rm -f /dev/shm/*.pid /dev/shm/status
    configure
    keepalived --dont-fork --log-console --no-syslog --vrrp -f /dev/shm/keepalived.conf -p /dev/shm/main.pid -r /dev/shm/vrrp.pid &
    main=$!
    trap give_up EXIT
    trap 'exit 0' TERM INT
    wait $main
    ;;
apply)
    configure
    kill -HUP "$(< /dev/shm/main.pid)"
    ;;
accepts)
    exec 2> /dev/null 3<> "/dev/tcp/$own/$2"
    ;;
note)
    # keepalived writes each change of state to this pipe, in order.
    while read -r _ _ state _; do
        [[ $state == @(MASTER|BACKUP|FAULT) ]] || continue
        printf '{"vrrp": "%s", "since": %s}\n' "$state" "$(date +%s%3N)" > /dev/shm/status.new
        mv /dev/shm/status.new /dev/shm/status
    done < "$2"
    ;;
status)
    cat /dev/shm/status 2> /dev/null || echo '{}'
    ;;
esac
