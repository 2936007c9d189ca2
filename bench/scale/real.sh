#!/usr/bin/env bash
# real.sh <servers> <few> <many>: the part `real` of scale.sh.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/../common.sh"
# shellcheck source=bench/scale/manager.sh
source "$(dirname "$0")/manager.sh"

SANDBOX=scale$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-bench.XXXXXX)
trap '"$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
trap 'trap "" INT TERM; exit 130' INT TERM

say "starting $1 sandbox servers"
roost sandbox up --name "$SANDBOX" --servers "$1"
init=$("$ROOST" sandbox list -o json | jq ".[] | select(.name == \"$SANDBOX\").servers[0].init")
manager=$(pgrep --ns "$init" --nslist pid --full '^[^ ]+ manager *$')
make_image
roost image import "$work/tiny.tar" tiny
roost addjob tiny "$2" --name beside --stop-timeout 0 -- busybox sleep 86400
measure_change few "$2 real instances on $1 servers"
say "scaling to $3 instances"
roost job scale beside "$3"
measure_change many "$3 real instances on $1 servers"
