# shellcheck shell=bash
# Functions that scale.sh and the scripts for peers share. TIMEOUT limits each wait, in seconds.

TIMEOUT=${TIMEOUT:-900}

say() { printf '%(%T)T %s\n' -1 "$*" >&2; }
die() {
    say "${0##*/}: $*"
    exit 1
}
now() { echo "${EPOCHREALTIME/[.,]/}"; } # microseconds
median() { sort -n | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }
# calc <decimals> <expression>
calc() { awk "BEGIN { printf \"%.$1f\", $2 }"; }
seconds_since() { calc 2 "($(now) - $1) / 1e6"; }

# skip_without <peer> <program…>: ends the script successfully if a program is not installed.
skip_without() {
    local program
    for program in "${@:2}"; do
        command -v "$program" >/dev/null || { say "$1 is skipped, because $program is not on the PATH" && exit 0; }
    done
}

# isolate <argument…>: runs the script again as the first process of new process, mount and network namespaces, with loopback as its
# only interface and a temporary directory in $work. It returns only there. The kernel removes all that the script starts or mounts.
isolate() {
    if [[ $$ == 1 && -n ${ISOLATED_WORK:-} ]]; then
        work=$ISOLATED_WORK
        ip link set lo up
        mount -t tmpfs run /run
        trap '(($? == 0)) || tail -n 5 "$work"/*.log >&2' EXIT
        return
    fi
    work=$(mktemp -d /var/tmp/roost-bench.XXXXXX)
    ISOLATED_WORK=$work unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@" &
    trap 'trap "" INT TERM; kill -KILL $! 2>/dev/null && { wait; sleep 1; } 2>/dev/null; rm -rf "$work"; after_isolation' EXIT
    trap 'trap "" INT TERM; exit 130' INT TERM
    wait $!
    exit
}
# Scripts replace this function to remove what no namespace contains.
after_isolation() { :; }

# start <name> <command…>: starts a program that has to keep running, with its output in a log.
declare -A started=()
start() {
    "${@:2}" >>"$work/$1.log" 2>&1 &
    started[$1]=$!
}

# await <what for> <command…>: repeats the command until it succeeds. The pause is 10 ms plus 1 % of the time so far. Every ten seconds
# it prints $progress, which the command may set.
await() {
    local began=${EPOCHREALTIME/[.,]/} reported=$SECONDS progress='' waited name
    until "${@:2}"; do
        waited=$((${EPOCHREALTIME/[.,]/} - began))
        ((waited < TIMEOUT * 1000000)) || die "no $1 after $TIMEOUT s $progress"
        for name in "${!started[@]}"; do kill -0 "${started[$name]}" 2>/dev/null || die "$name has ended"; done
        if ((SECONDS >= reported + 10)); then say "waiting for $1 $progress" && reported=$SECONDS; fi
        sleep "$((10000 + waited / 100))e-6"
    done
}
