#!/bin/sh
# Drives keepalived for one floating IP, in the server's own network.
# POSIX has pipefail since 2024, and BusyBox has it too. Debian 12's sh does not, but its images have bash.
# shellcheck disable=SC3040
(set -o pipefail) 2> /dev/null || exec bash "$0" "$@"
set -euo pipefail
read -r address own < /etc/roost/addresses

# The interface whose subnet has this address.
interface() {
    case $1 in
    *:*) ip -o -6 route show match "$1" | awk '$1 != "default" && $2 == "dev" && !name { name = $3 } END { print name }' ;;
    *) ip -o -4 route show match "$1" scope link | awk '$1 != "default" { name = $3 } END { print name }' ;;
    esac
}

remove_address() {
    case $address in
    *:*) ip -6 address flush to "$address/128" ;;
    *) ip -4 address flush to "$address/32" ;;
    esac
}

# Puts what only the server knows, and the password, in front of the configuration.
configure() {
    holds=$(interface "$address")
    speaks=$(interface "$own")
    [ -n "$holds" ] || { echo "no interface of this server has the subnet of $address" >&2 && exit 1; }
    umask 077
    {
        printf '$HOLDS=%s\n$SPEAKS=%s\n' "$holds" "${speaks:-$holds}"
        printf '$PASSWORD=%s\n' "$(base64 < /etc/roost/password | sed -n 1p | cut -c 1-8)"
        cat /etc/roost/keepalived.conf
    } > /dev/shm/next.conf
    keepalived --config-test -f /dev/shm/next.conf
    mv /dev/shm/next.conf /dev/shm/keepalived.conf
}

# A keepalived that hangs or has crashed does not remove its address. It gets two seconds to do so.
give_up() {
    kill $main 2> /dev/null || true
    waits=0
    while [ $waits -lt 40 ] && kill -0 $main 2> /dev/null; do
        sleep 0.05
        waits=$((waits + 1))
    done
    remove_address
}

# The time since 1970. A date without GNU's %N gives whole seconds.
milliseconds() { date +%s%3N 2> /dev/null | grep -x '[0-9]\{13\}' || date +%s000; }

case $1 in
start)
    # A keepalived that was killed has left its address behind.
    remove_address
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
    kill -HUP "$(cat /dev/shm/main.pid)"
    ;;
accepts)
    exec 2> /dev/null
    ! command -v bash > /dev/null || exec bash -c 'exec 3<> "/dev/tcp/$1/$2"' accepts "$own" "$2"
    exec busybox nc "$own" "$2" -e true
    ;;
answers)
    # keepalived ends a check that has not finished when the next one is due.
    exec 2> /dev/null
    ! command -v bash > /dev/null ||
        exec bash -c 'exec 3<> "/dev/tcp/$1/$2" && printf "HEAD / HTTP/1.0\r\n\r\n" >&3 && read -r _ <&3' answers "$2" "$3"
    exec busybox wget -q --spider "http://$2:$3/"
    ;;
note)
    # keepalived writes each change of state to this pipe, in order.
    while read -r _ _ state _; do
        case $state in MASTER | BACKUP | FAULT) ;; *) continue ;; esac
        printf '{"vrrp": "%s", "since": %s}\n' "$state" "$(milliseconds)" > /dev/shm/status.new
        mv /dev/shm/status.new /dev/shm/status
    done < "$2"
    ;;
status)
    cat /dev/shm/status 2> /dev/null || echo '{}'
    ;;
esac
