#!/bin/sh
# Makes one server accept the traffic of a floating IP that a provider routes, in the server's own network.
set -eu
read -r address own < /etc/roost/addresses
case $address in
*:*) family=-6 prefix=$address/128 ;;
*) family=-4 prefix=$address/32 ;;
esac

is_present() { [ -n "$(ip -o $family address show dev lo to "$prefix")" ]; }

# The server does not use a deprecated address as the source of its own connections. Not every ip can mark one.
add() {
    is_present || ip $family address add "$prefix" dev lo preferred_lft 0 2> /dev/null || ip $family address add "$prefix" dev lo
}

accepts() {
    if command -v bash > /dev/null; then
        bash -c 'exec 3<> "/dev/tcp/$1/$2"' accepts "$1" "$2"
    else
        busybox nc "$1" "$2" -e true
    fi
}

answers() {
    if command -v bash > /dev/null; then
        bash -c 'exec 3<> "/dev/tcp/$1/$2" && printf "HEAD / HTTP/1.0\r\n\r\n" >&3 && read -r _ <&3' answers "$1" "$2"
    else
        busybox wget -q --spider "http://$1:$2/"
    fi
}

case $1 in
start)
    trap 'ip $family address del "$prefix" dev lo' EXIT
    trap 'exit 0' TERM INT
    add
    while :; do
        sleep 86400 &
        wait $!
    done
    ;;
ready)
    # A restart of the server's network removes the address.
    add
    while read -r check port host; do
        case $check in
        accepts) accepts "$own" "$port" ;;
        answers) answers "$host" "$port" ;;
        esac < /dev/null 2> /dev/null || { echo "port $port of ${host:-$own} does not answer" && exit 1; }
    done < /etc/roost/checks
    ;;
status)
    echo '{}'
    ;;
esac
