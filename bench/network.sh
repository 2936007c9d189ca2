#!/usr/bin/env bash
# Networks between containers on two servers, each beside the same made by hand with `ip` and `bridge` in the same namespaces: what one TCP
# connection carries, in turns. WireGuard by hand is wireguard-go, and a virtual address is measured beside the instance's own address.
# Prints medians in Gbit/s and the ratio; leaves nothing behind, also when it fails.
#
# ROOST=<path> uses that binary. ROUNDS: how often each is measured. SECONDS_EACH: how long. Needs root, the packages of packages.txt and of
# bench/packages.txt.
set -euo pipefail

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5} SECONDS_EACH=${SECONDS_EACH:-2}
SANDBOX=network$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-network.XXXXXX)

clean_up() {
    local code=$?
    trap - EXIT
    # What runs inside ends with it.
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    wait 2>/dev/null || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

inside() { "$ROOST" sandbox enter --name "$SANDBOX" "$@"; }
median() { sort -n | awk '{ v[NR] = $1 } END { print NR % 2 ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2 }'; }

# Gbit/s of one connection from a network on s1, as `nsenter` names it, to an address.
carried() {
    inside s1 -- nsenter "$1" iperf3 --client "$2" --time "$SECONDS_EACH" --json |
        jq '.end.sum_received.bits_per_second / 1e9 * 100 | round / 100'
}

# Containers of a network; the second one answers. `default` is the cluster's own.
begin_ours() {
    local server pid
    for server in s1 s2; do
        "$ROOST" run -d --name "$server:$1-$server" --network "$1" tiny busybox sleep 86400 >/dev/null 2>&1
    done
    pid=$("$ROOST" inspect -f '{{.State.Pid}}' "$1-s2")
    inside s2 -- nsenter "--net=/proc/$pid/ns/net" iperf3 --server >/dev/null 2>&1 &
}

# The address of a container in the network that it is in.
address() { "$ROOST" inspect "$1" | jq -r '[.[0].NetworkSettings.Networks[].IPAddress | select(. != "")][0]'; }

# An interface of wireguard-go on each server, with the other server as its peer.
begin_wireguard_go() {
    local own other keys=("" "$(wg genkey)" "$(wg genkey)")
    for own in 1 2; do
        other=$((3 - own))
        inside "s$own" -- wireguard-go wgo >/dev/null 2>&1
        inside "s$own" -- wg set wgo listen-port 51821 private-key /dev/stdin peer "$(wg pubkey <<<"${keys[other]}")" \
            endpoint "10.200.0.$other:51821" allowed-ips "10.$1.$other.0/24" <<<"${keys[own]}"
    done
}

# A network of the same shape by hand: on each server a bridge with one namespace on it, and what leads to the other.
begin_by_hand() {
    local kind=$1 net=$2 own other mtu=1450
    [[ $kind != routed ]] || mtu=1500
    [[ $kind != go ]] || { mtu=1440 && begin_wireguard_go "$net"; }
    for own in 1 2; do
        other=$((3 - own))
        inside "s$own" -- bash -euo pipefail -s "$kind" "$net" "$own" "$other" "$mtu" <<'HAND'
kind=$1 net=$2 own=$3 other=$4 mtu=$5
place=$own
[[ $kind != flat ]] || place=0
ip netns add "$kind"
ip link add "b$kind" mtu "$mtu" type bridge
ip link set "b$kind" up
ip link add "v$kind" mtu "$mtu" type veth peer name eth0 mtu "$mtu" netns "$kind"
ip link set "v$kind" master "b$kind" up
ip address add "10.$net.$place.1/24" dev "b$kind"
ip -n "$kind" link set eth0 up
ip -n "$kind" address add "10.$net.$place.$((own + 10))/24" dev eth0
ip -n "$kind" route add default via "10.$net.$place.1"
tunnel() { ip link add "x$kind" address "02:00:00:00:$net:0$own" type vxlan id "$net" local "10.200.0.$own" dstport 4790 nolearning; }
case $kind in
routed) ip route add "10.$net.$other.0/24" via "10.200.0.$other" ;;
go)
    ip link set wgo mtu "$mtu" up
    ip route add "10.$net.$other.0/24" dev wgo
    ;;
tunnel)
    tunnel
    ip link set "x$kind" up
    ip neighbour add "10.$net.$other.0" lladdr "02:00:00:00:$net:0$other" dev "x$kind"
    bridge fdb append "02:00:00:00:$net:0$other" dev "x$kind" dst "10.200.0.$other"
    ip address add "10.$net.$own.0/32" dev "x$kind"
    ip route add "10.$net.$other.0/24" via "10.$net.$other.0" dev "x$kind" onlink
    ;;
flat)
    tunnel
    ip link set "x$kind" master "b$kind" up
    bridge fdb append 00:00:00:00:00:00 dev "x$kind" dst "10.200.0.$other"
    ;;
esac
HAND
    done
    inside s2 -- ip netns exec "$kind" iperf3 --server >/dev/null 2>&1 &
}

"$ROOST" sandbox up --name "$SANDBOX" --servers 2 2>/dev/null
mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
"$ROOST" image import "$work/tiny.tar" tiny 2>/dev/null

# A type of ours, the same by hand, and the number of that.
measure() {
    local network=$1 hand=$2 number=$3 pid to by_hand
    [[ $network == default ]] || "$ROOST" network add "$network" --type "$network" >/dev/null 2>&1
    begin_ours "$network"
    [[ -e $work/$hand ]] || begin_by_hand "$hand" "$number"
    : >>"$work/$hand"
    pid=$("$ROOST" inspect -f '{{.State.Pid}}' "$network-s1")
    to=$(address "$network-s2")
    by_hand=10.$number.2.12
    [[ $hand != flat ]] || by_hand=10.$number.0.12
    compare "$network" "--net=/proc/$pid/ns/net" "$to" "--net=/run/netns/$hand" "$by_hand"
}

# One line of the table: its name, from where and to where ours goes, and the same of the other.
compare() {
    sleep 3
    for ((round = 0; round < ROUNDS; round++)); do
        carried "$2" "$3" >>"$work/$1.ours"
        carried "$4" "$5" >>"$work/$1.hand"
    done
    paste -d' ' <(median <"$work/$1.ours") <(median <"$work/$1.hand") |
        awk -v what="$1" '{ printf "%-10s %10s %10s %8.2f", what, $1, $2, $1 / $2 }'
    echo "   ($(paste -sd' ' "$work/$1.ours") | $(paste -sd' ' "$work/$1.hand"))"
}

# From the first network's container on s1 to a job's instance on s2: by its virtual address, and directly.
measure_vip() {
    local from
    "$ROOST" addjob tiny 1 --name far --on s2 --vip 10.0.0.9 --vip-port 5201 -- busybox sleep 86400 >/dev/null 2>&1
    inside s2 -- nsenter "--net=/proc/$("$ROOST" inspect -f '{{.State.Pid}}' far/1)/ns/net" iperf3 --server >/dev/null 2>&1 &
    from=--net=/proc/$("$ROOST" inspect -f '{{.State.Pid}}' default-s1)/ns/net
    compare vip "$from" 10.0.0.9 "$from" "$(address far/1)"
}

printf '%-10s %10s %10s %8s\n' 'Gbit/s' ours 'by hand' ratio
measure default tunnel 61
measure_vip
measure vxlan flat 62
measure routed routed 63
measure bgp routed 63
measure wireguard go 64
if inside s1 -- test -S /run/roost/wireguard/roost-wg.sock; then where="user space"; else where="the kernel"; fi
echo "Our WireGuard ran in $where. Load of this machine: $(cut -d' ' -f1-3 /proc/loadavg)"
