#!/usr/bin/env bash
# The web console in Chromium, on hollow servers: how long pages take to appear with 100 and with INSTANCES [10000] instances, the
# cost of eight tabs while 100 instances change each second, and the manager's idle memory. Times are medians of ROUNDS [5] loads.
#
# ROOST and HOLLOW name release builds of roost and roost-hollow. With BASELINE, a build without the console, its idle memory and
# size are printed too. Needs root and the packages of packages.txt.
set -euo pipefail
bench=$(dirname "$0")
ROOST=$(realpath "${ROOST:-$bench/../target/x86_64-unknown-linux-gnu/release/roost}")
HOLLOW=$(realpath "${HOLLOW:-$bench/../target/release/roost-hollow}")
packages=$("$bench/../.ci/cached" npm browser)
export ROOST HOLLOW NODE_PATH=$packages/node_modules TIMEOUT=${TIMEOUT:-90} INSTANCES=${INSTANCES:-10000} ROUNDS=${ROUNDS:-5}

echo "$("$ROOST" --version), $(nproc) cores, load $(cut -d' ' -f1 /proc/loadavg) before"
for binary in ${BASELINE:+"$BASELINE"} "$ROOST"; do
    ROOST=$(realpath "$binary") "$bench/scale/hollow.sh" footprint
done
exec "$bench/scale/hollow.sh" console
