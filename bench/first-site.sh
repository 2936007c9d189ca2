#!/usr/bin/env bash
# Times a new server from `roost up` to its first HTTPS page (`site`) or its first query (`postgresql` or `mysql`). The images are built
# from this machine's apt sources, without any cache. Each argument gets a new server; `site,mysql` measures both in turn on one.
#
# ROOST=<path> uses that binary, which may be of an earlier release. LOG=<file> keeps Roost's output, with the time of each line.
# Needs root and the packages of packages.txt. Leaves nothing behind, also when it fails.
set -euo pipefail

here=$(realpath "$(dirname "$0")")
# shellcheck source=bench/common.sh
source "$here/common.sh"
ROOST=$(realpath "${ROOST:-$here/../target/x86_64-unknown-linux-gnu/release/roost}")
SANDBOX=first$$ SERVER=10.200.0.1
# The PATH is that of a service, because a Python version manager slows mmdebstrap's filters down.
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock PATH=/usr/sbin:/usr/bin:/sbin:/bin
work=$(mktemp -d /var/tmp/roost-first.XXXXXX)
LOG=${LOG:-$work/log}

clean_up() {
    local code=$?
    ((code == 0)) || tail "$LOG" >&2
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

logged() { "$ROOST" "$@" 2>&1 | while read -r line; do echo "$EPOCHREALTIME $line"; done >>"$LOG"; }
has_page() {
    [[ $("$ROOST" sandbox enter --name "$SANDBOX" outside -- \
        curl -sk -m 5 --noproxy '*' --connect-to "::$SERVER:" https://first.example/) == *'nginx runs'* ]]
}
has_answer() { [[ $("$ROOST" db shell "$1" shop <<<'SELECT 6 * 7;' 2>>"$LOG") == *42* ]]; }

site() {
    logged addws s1 -n ws -p 443:443
    logged run -d --name page "$("$ROOST" inspect -f '{{.Config.Image}}' ws)"
    logged pubapp ws first.example page.app:80 --self-signed
    TIMEOUT=30 await page has_page
}

database() {
    logged db add "$1" s1 shop shop -n "$1"
    TIMEOUT=30 await answer has_answer "$1"
}

(($#)) || set -- site postgresql mysql
for parts; do
    since=$(now) after='roost up'
    logged sandbox up --name "$SANDBOX" --servers 1
    for part in ${parts//,/ }; do
        if [[ $part == site ]]; then site; else database "$part"; fi
        printf '%-10s %7s s after %s\n' "$part" "$(seconds_since "$since")" "$after"
        since=$(now) after=$part
    done
    logged sandbox down --name "$SANDBOX"
done
