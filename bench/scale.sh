#!/usr/bin/env bash
# How the manager's costs grow with the cluster. Arguments choose parts; without any, all run. The defaults are in brackets.
#
#   rate    instances placed and stored per second: RATE [3000] on RATE_SERVERS [100], beside Kubernetes if it is installed
#   change  the manager's CPU and the user's time for one `run` and `rm`, beside FEW [1000] and beside JOB instances
#   real    the same on REAL_SERVERS [10] sandbox servers, beside REAL_FEW [100] and REAL_MANY [1500] real instances
#   job     one job of JOB [100000] instances is placed, upgraded and deleted
#   large   JOBS [10] jobs with LARGE [1000000] instances in all. The cluster then idles for IDLE [10] seconds, some commands are timed,
#           the manager is paused for PAUSE [0] seconds and restarted if RESTART=1, and LOSE [100] servers are lost at once. After
#           `job`, the costs per instance are compared. Each of ten jobs has its own tenth of the servers, unless POOLS=0.
#
# All parts but `real` use hollow servers, one for every PER_SERVER [200] instances and PER_PROCESS [1000] in a process. ROUNDS [5] is
# how often `rate` is repeated, and a quarter of the number of changes. TIMEOUT [900] limits each step, in seconds. The script fails if
# a healthy server is declared lost, or if the restart stops an instance.
#
# ROOST and HOLLOW name release builds of roost and roost-hollow. Needs root and the packages of packages.txt.
set -euo pipefail
bench=$(dirname "$0")
# shellcheck source=bench/common.sh
source "$bench/common.sh"

ROOST=$(realpath "${ROOST:-$bench/../target/x86_64-unknown-linux-gnu/release/roost}")
HOLLOW=$(realpath -m "${HOLLOW:-$bench/../target/release/roost-hollow}")
RATE=${RATE:-3000} RATE_SERVERS=${RATE_SERVERS:-100} JOB=${JOB:-100000} LARGE=${LARGE:-1000000} ROUNDS=${ROUNDS:-5}
# Each measurement appends a line to this file, with a name and the figures that are compared here.
FIGURES=$(mktemp)
export ROOST HOLLOW FIGURES ROUNDS
trap 'jobs -p | xargs -r kill; wait; rm -f "$FIGURES"' EXIT
trap 'exit 130' INT TERM

# Runs a script in the background and waits for it, so that a signal is handled at once.
measure() {
    "$bench/$1" "${@:2}" &
    wait $!
}

# compare <name> <other name> <format>: prints the ratios of the figures of two measurements, if both were made.
compare() {
    awk -v one="$1" -v other="$2" -v format="$3\n" '$1 == one { a = $2; b = $3 } $1 == other { c = $2; d = $3 }
        END { if (a && c) printf format, a / c, d ? b / d : 0 }' "$FIGURES"
}

(($# > 0)) || set -- rate change real job large
for part in "$@"; do
    case $part in
    rate)
        measure scale/hollow.sh rate "$RATE" "$RATE_SERVERS"
        measure kubernetes.sh "$RATE" "$RATE_SERVERS"
        compare rate kubernetes 'Roost against Kubernetes: %.1f times the rate'
        ;;
    change)
        measure scale/hollow.sh change "${FEW:-1000}" few
        measure scale/hollow.sh change "$JOB" many
        compare many few 'many against few hollow instances: %.2f times the CPU, %.2f times the time'
        ;;
    real)
        measure scale/real.sh "${REAL_SERVERS:-10}" "${REAL_FEW:-100}" "${REAL_MANY:-1500}"
        compare many few 'many against few real instances: %.2f times the CPU, %.2f times the time'
        ;;
    job) measure scale/hollow.sh job "$JOB" ;;
    large)
        measure scale/hollow.sh large "$LARGE"
        compare large job "per instance, $LARGE against $JOB: %.2f times the time, %.2f times the memory"
        ;;
    *) die "there is no part $part: use rate, change, real, job or large" ;;
    esac
done
