#!/usr/bin/env bash
# Compares the time of a request in a cluster with one project and in one with 1,000. Each project has a quota and a scheduled job,
# which runs no instance. The two sandboxes are measured in turns. Prints medians, and notes a ratio above 1.2.
#
# ROOST=<path> uses that binary, which must be a release build. PROJECTS, ROUNDS and REQUESTS set the sizes. Needs root, curl and busybox.
set -euo pipefail

HERE=$(realpath "$(dirname "$0")")
# shellcheck source=bench/common.sh
source "$HERE/common.sh"
ROOST=$(realpath "${ROOST:-$HERE/../target/x86_64-unknown-linux-gnu/release/roost}")
# A machine's speed varies from one round to the next, so many short rounds compare better than a few long ones.
PROJECTS=${PROJECTS:-1000} ROUNDS=${ROUNDS:-25} REQUESTS=${REQUESTS:-40}
ONE=one$$ MANY=many$$
work=$(mktemp -d /var/tmp/roost-projects.XXXXXX)

trap 'for name in "$ONE" "$MANY"; do "$ROOST" sandbox down --name "$name" &>/dev/null || true; done; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

quiet() { "$@" >"$work/said" 2>&1 || die "$(tail "$work/said")"; }
socket() { echo "/var/lib/roost-sandbox/$1/s1/run/roost/api.sock"; }
# call <sandbox> <argument…>
call() { curl -sS --fail --fail-early --unix-socket "$(socket "$1")" -H 'content-type: application/json' "${@:2}"; }

# has_timetables <sandbox> <number of jobs>
has_timetables() { (($("$ROOST" --socket "$(socket "$1")" --all-projects job list -o json | grep -o '"timetable"' | wc -l) == $2)); }

# fill <sandbox> <number of projects>
fill() {
    local roost=("$ROOST" --socket "$(socket "$1")")
    quiet "$ROOST" sandbox up --name "$1" --servers 1
    quiet "${roost[@]}" image import "$work/tiny.tar" tiny
    quiet "${roost[@]}" image share tiny
    quiet call "$1" -X PUT -d '{"settings": {"quota": {"instances": 10}}}' "http://localhost/v1/projects/p[1-$2]"
    seq "$2" | quiet xargs -P 4 -I{} "${roost[@]}" --project 'p{}' job add tiny 1 --name web --schedule @yearly --detach -- busybox true
    # The manager writes each new job's timetable in a later commit. Those commits belong to the filling.
    await timetables has_timetables "$1" "$2"
}

# compare <title> <path> <argument…>: sends each round's requests over one connection.
compare() {
    local round name one many urls=()
    for ((round = 0; round < REQUESTS; round++)); do urls+=(-o /dev/null "http://localhost$2"); done
    rm -f "$work"/*.times
    for ((round = 0; round < ROUNDS; round++)); do
        for name in "$ONE" "$MANY"; do
            call "$name" -H 'roost-project: p1' -w '%{time_total}\n' "${@:3}" "${urls[@]}" >>"$work/$name.times"
        done
    done
    one=$(median <"$work/$ONE.times") many=$(median <"$work/$MANY.times")
    printf '%-16s %8s ms with 1 project, %8s ms with %s, ratio %s\n' "$1" "$(calc 3 "$one * 1000")" "$(calc 3 "$many * 1000")" \
        "$PROJECTS" "$(calc 2 "$many / $one")"
    awk "BEGIN { exit ($many > 1.2 * $one) }" || missed=1
}

mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
fill "$ONE" 1
fill "$MANY" "$PROJECTS"
missed=0
compare 'list jobs' /v1/jobs
compare 'list containers' /v1/containers
compare 'show a job' /v1/jobs/web
compare 'show the project' /v1/projects/p1
compare 'scale a job' /v1/jobs/web/scale -d '{"count": 1, "relative": true}'
((missed == 0)) || say "a ratio is above 1.2"
