#!/usr/bin/env bash
# Measures the 99th percentile of a site's response times on an idle server, and during a build that keeps every core busy.
# One client sends a request every 5 ms, each on a new connection.
#
# ROOST is the binary. ROUNDS: measurements of each figure. SECONDS_EACH: the length of one. Needs root and wrk.
set -euo pipefail
# shellcheck source=bench/common.sh
. "$(dirname "$0")/common.sh"

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
SANDBOX=builds$$ TIMEOUT=30
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-builds.XXXXXX)
trap '"$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1; rm -rf "$work"' EXIT

roost() { "$ROOST" "$@" >"$work/said" 2>&1 || { cat "$work/said" >&2 && return 1; }; }
# Prints the percentile in microseconds.
percentile() {
    "$ROOST" sandbox enter --name "$SANDBOX" outside -- \
        wrk --threads 1 --connections 1 --duration "${SECONDS_EACH:-5}s" --script "$work/client.lua" http://10.200.0.1:8080/ | tail -n 1
}

mkdir "$work"/{bin,www,busy}
cp "$(command -v busybox)" "$work/bin"
ln -s busybox "$work/bin/sh"
echo hello >"$work/www/index.html"
tar --directory "$work" --create --file "$work/tiny.tar" bin www
cat >"$work/client.lua" <<'LUA'
function delay() return 5 end
function done(_, latency) print(latency:percentile(99)) end
LUA
cat >"$work/busy/Dockerfile" <<DOCKERFILE
FROM tiny
RUN for core in \$(busybox seq $(nproc)); do busybox yes >/dev/null & done; echo ready-\$((6 * 7)); busybox sleep 600
DOCKERFILE
roost sandbox up --name "$SANDBOX" --servers 1
roost image import "$work/tiny.tar" tiny
roost job add tiny 1 --name web -p 8080:80 --health-tcp 80 -- /bin/busybox httpd -f -p 80 -h /www

for _ in $(seq "${ROUNDS:-5}"); do
    percentile >>"$work/idle"
    "$ROOST" build "$work/busy" >"$work/build.log" 2>&1 &
    await "the build's loops" grep -q ready-42 "$work/build.log"
    sleep 1
    percentile >>"$work/during"
    kill $!
    wait || true
    sleep 2
done
idle=$(median <"$work/idle") during=$(median <"$work/during")
echo "99th percentile: $idle µs when idle, $during µs during a build, ratio $(calc 2 "$during / $idle")"
