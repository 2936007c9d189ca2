#!/usr/bin/env bash
# Load balancers and web servers. Leaves nothing behind, also when it fails. Arguments choose parts; without any, all run:
#
#   speed   requests a second beside the same program with a hand-written configuration; the kernel's balancer beside HAProxy in TCP mode
#   peers   requests a second of a site in front of a job, beside Nginx by hand, Traefik and Caddy, with HTTP and HTTPS
#   sites   500 sites with a certificate each: SNI, and how long a reload takes, with the Nginx of each of Debian's RELEASES
#   churn   failed requests of wrk while BACKENDS backends are added and removed one by one, at all four kinds at once
#
# ROOST=<path> uses that binary. ROUNDS and SECONDS_EACH: how often and how long each is measured.
# Needs root, the packages of packages.txt and of bench/packages.txt.
set -euo pipefail

here=$(realpath "$(dirname "$0")")
ROOST=$(realpath "${ROOST:-$here/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5} SECONDS_EACH=${SECONDS_EACH:-2} BACKENDS=${BACKENDS:-1000} RELEASES=${RELEASES:-bookworm trixie}
SANDBOX=managed$$ BACKEND=10.0.1.100 SERVER=10.200.0.1
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-managed.XXXXXX)

clean_up() {
    local code=$?
    trap - EXIT
    ((code == 0)) || tail "$work/said" >&2
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    wait 2>/dev/null || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

quietly() { "$ROOST" "$@" >>"$work/said" 2>&1; }
inside() { "$ROOST" sandbox enter --name "$SANDBOX" "$1" -- "${@:2}"; }
median() { sort -n | awk '{ v[NR] = $1 } END { print NR % 2 ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2 }'; }
image() { "$ROOST" inspect -f '{{.Config.Image}}' "$1"; }
requests() { inside outside wrk -t1 -c32 -d"$SECONDS_EACH" -H 'Host: a.example' "http://$SERVER:$1/" | awk '/^Requests/ { print $2 }'; }
secure_requests() { inside outside wrk -t1 -c32 -d"$SECONDS_EACH" -H 'Host: a.example' "https://$SERVER:$1/" | awk '/^Requests/ { print $2 }'; }
gigabits() { sleep 0.3 && inside outside iperf3 -c $SERVER -p "$1" -t "$SECONDS_EACH" --json | jq '.end.sum_received.bits_per_second / 1e9'; }

# compare <title> <measure> <our port> <the peer's port>: medians of both, and of their ratio in each turn.
compare() {
    for _ in $(seq "$ROUNDS"); do echo "$("$2" "$3") $("$2" "$4")"; done >"$work/turns"
    printf '%-44s %9.1f %9.1f %6.2f\n' "$1" "$(cut -d' ' -f1 "$work/turns" | median)" "$(cut -d' ' -f2 "$work/turns" | median)" \
        "$(awk '{ print $1 / $2 }' "$work/turns" | median)"
}

speed() {
    quietly run -d -p 9001:80 -v "$here/managed:/by-hand" "$(image haproxy)" haproxy -db -f /by-hand/haproxy.cfg
    quietly run -d -p 9002:80 -v "$here/managed:/by-hand" "$(image nginx)" nginx -c /by-hand/nginx.conf
    quietly addlb haproxy s1 --tcp -p 9004:80 -b $BACKEND:80
    printf '%-44s %9s %9s %6s\n' '' Roost peer ratio
    compare 'haproxy, beside by hand, requests/s' requests 8001 9001
    compare 'nginx, beside by hand, requests/s' requests 8002 9002
    compare 'web server, beside by hand, requests/s' requests 8003 9002
    quietly addws s1 -n routed -p 8006:80 --no-log
    quietly pubapp routed a.example backend:80
    compare 'site of a container, beside by hand, req/s' requests 8006 9002
    compare 'l4, beside haproxy --tcp, requests/s' requests 8004 9004
    inside s1 nsenter "--net=/proc/$("$ROOST" inspect -f '{{.State.Pid}}' backend)/ns/net" iperf3 --server >/dev/null 2>&1 &
    quietly addlb l4 s1 --port 8005 -b $BACKEND:5201
    quietly addlb haproxy s1 --tcp -p 9005:80 -b $BACKEND:5201
    compare 'l4, beside haproxy --tcp, Gbit/s' gigabits 8005 9005
    # No balancer can be faster than none: this server listens on s1 itself.
    inside s1 iperf3 --server --port 9006 >/dev/null 2>&1 &
    compare 'l4, beside no balancer, Gbit/s' gigabits 8005 9006
}

# Every proxy runs in a container of the same image, with the same certificate, and without an access log. wrk sends the server's address
# as its TLS name, so a site of that name provides the certificate.
peers() {
    local file instance one port peers=$work/peers
    quietly job add "$(image ws)" 1 --name app -v "$here/managed:/by-hand" -- nginx -c /by-hand/backend.conf
    quietly addws s1 -n site -p 8010:80 -p 8011:443 --no-log
    quietly addws s1 -n plain -p 8012:80 --no-log
    mkdir "$peers"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=a.example -keyout "$peers/key" -out "$peers/crt" \
        -addext "subjectAltName=DNS:a.example,IP:$SERVER" 2>/dev/null
    for one in a.example $SERVER; do quietly site add site "$one" job:app:80 -c "$peers/crt" -k "$peers/key"; done
    quietly site add plain a.example job:app:80
    # The rule makes the site count its requests.
    quietly autoscale add app --min 1 --max 1 --requests 1000
    instance=$("$ROOST" job show app -o json | jq -r '.instances[0].address')
    for file in "$here"/managed/peers/*; do sed "s/INSTANCE/$instance/" "$file" >"$peers/${file##*/}"; done
    cp -L "$("$here/../.ci/cached" conda traefik)/bin/traefik" "$("$here/../.ci/cached" debs host caddy)/root/usr/bin/caddy" "$peers"
    quietly run -d -p 9010:80 -p 9011:443 -v "$peers:/peers" "$(image ws)" nginx -c /peers/nginx.conf
    quietly run -d -p 9020:80 -p 9021:443 -v "$peers:/peers" "$(image ws)" /peers/traefik --configFile=/peers/traefik.yml
    quietly run -d -p 9030:80 -p 9031:443 -v "$peers:/peers" "$(image ws)" /peers/caddy run --config /peers/Caddyfile
    for one in http:{8012,9010,9020,9030} https:{8011,9011,9021,9031}; do
        inside outside curl -sSfk --retry 10 --retry-all-errors -H 'Host: a.example' "${one%:*}://$SERVER:${one#*:}/" >>"$work/said" 2>&1
    done
    printf '%-44s %9s %9s %6s\n' '' Roost peer ratio
    for one in 'Nginx by hand:9010' Traefik:9020 Caddy:9030; do
        port=${one#*:}
        compare "site, beside ${one%:*}, HTTP req/s" requests 8012 "$port"
        compare "site, beside ${one%:*}, HTTPS req/s" secure_requests 8011 $((port + 1))
    done
}

milliseconds() {
    local began
    began=$(date +%s%3N) && quietly "$@" && echo $(($(date +%s%3N) - began))
}

# Nginx reads every certificate again at a reload, and the version of OpenSSL decides how long that takes.
sites_on() {
    local number right=0
    unshare --mount mmdebstrap --quiet --variant=essential --dpkgopt=force-unsafe-io --include=nginx-light,libnginx-mod-http-lua "$1" "$work/root.tar" \
        "$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)"
    quietly image import "$work/root.tar" --name "nginx-$1"
    quietly addws s1 -n many -p 443:443 --image "nginx-$1"
    "$ROOST" webserver show many -o json | jq --slurpfile all "$work/sites" '.spec | .sites = ($all | add)' |
        curl -sS --fail-with-body --unix-socket "$ROOST_SOCKET" -X PUT --json @- http://roost/v1/webservers/many >>"$work/said"
    quietly pubapp many one.example backend.app:80
    for number in $(seq 500); do
        [[ $(inside outside curl -s --cacert "$work/$number.crt" --connect-to "::$SERVER:" "https://s$number.example") != ok ]] || right=$((right + 1))
    done
    for number in $(seq "$ROUNDS"); do
        # Without this file, the unchanged sites are loaded again too.
        quietly exec many rm /dev/shm/front.checksum
        milliseconds exec many /etc/roost/control apply >>"$work/$1.reload"
        milliseconds exec many -- nginx -t -q -c /etc/roost/nginx.conf >>"$work/$1.read"
        milliseconds pubapp many "more$number.example" backend.app:80 >>"$work/$1.pubapp"
    done
    echo "500 sites on $1, $("$ROOST" exec many -- nginx -V 2>&1 | grep -oE 'nginx/[0-9.]+|OpenSSL [0-9.]+' | sed -n '1p;$p' | xargs):"
    echo "  $right show their own certificate; a reload takes $(median <"$work/$1.reload") ms, nginx -t alone $(median <"$work/$1.read") ms"
    echo "  pubapp with its check and its reload takes $(median <"$work/$1.pubapp") ms"
    quietly webserver delete many
}

sites() {
    local number release
    for number in $(seq 500); do
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=s$number.example" -keyout "$work/key" \
            -out "$work/$number.crt" 2>/dev/null
        printf '{"s%s.example": {"backend": "backend.app:80", "tls": {"certificate": "%s", "key": {"value": "%s"}}}}' \
            "$number" "$(sed -z 's/\n/\\n/g' "$work/$number.crt")" "$(base64 -w0 "$work/key")"
    done >"$work/sites"
    for release in $RELEASES; do sites_on "$release"; done
}

# churn_of <name> <port>. Each client pauses between requests: a connection that is idle just then is what a reload endangers.
churn_of() {
    local port ports
    ports=$(seq 10001 $((10000 + BACKENDS)))
    "$ROOST" sandbox enter --name "$SANDBOX" outside -- wrk -t1 -c4 -d2h --timeout 20 -s "$work/pause.lua" -H 'Host: a.example' \
        "http://$SERVER:$2/" >"$work/$1" &
    for port in $ports; do
        if [[ $1 == ws ]]; then quietly pubapp ws "s$port.example" "$BACKEND:$port"; else quietly addbackends "$1" "$BACKEND:$port"; fi
    done
    for port in $ports; do
        if [[ $1 == ws ]]; then quietly delapp ws "s$port.example"; else quietly delbackends "$1" "$BACKEND:$port"; fi
    done
    kill -INT $! && wait $!
    echo "$1, $BACKENDS added and removed: $(grep 'requests in' "$work/$1" | cut -d, -f1 | xargs); $(grep -E 'Socket errors|Non-2xx' "$work/$1" || echo none failed)"
}

churn() {
    local one pids=()
    echo 'function delay() return 20 end' >"$work/pause.lua"
    for one in haproxy:8001 nginx:8002 ws:8003 l4:8004; do
        churn_of "${one%:*}" "${one#*:}" &
        pids+=($!)
    done
    for one in "${pids[@]}"; do wait "$one"; done
}

quietly sandbox up --name "$SANDBOX" --servers 1
quietly addws s1 -n ws -p 8003:80 --no-log
quietly run -d --name backend --ip $BACKEND -v "$here/managed:/by-hand" "$(image ws)" nginx -c /by-hand/backend.conf
quietly pubapp ws a.example $BACKEND:80
quietly addlb haproxy s1 -n haproxy -p 8001:80 -b $BACKEND:80
quietly addlb nginx s1 -n nginx -u a.example -p 8002:80 -b $BACKEND:80
quietly addlb l4 s1 -n l4 --port 8004 -b $BACKEND:80
for part in ${*:-speed peers sites churn}; do "$part"; done
