# shellcheck shell=bash
# Commands and measurements for a manager, on hollow or real servers. The caller sets $work, $ROOST_SOCKET, and $manager to its pid.

roost() { timeout "$TIMEOUT" "$ROOST" "$@" >"${work:?}/said" 2>&1 || die "roost $* failed: $(tail -n 5 "$work/said")"; }
api() { curl --silent --fail --max-time "$TIMEOUT" --unix-socket "$ROOST_SOCKET" "http://roost$1"; }

# cpu <pid…>: microseconds of CPU that the processes have used, from their CPU clocks (clock_getcpuclockid(3)). /proc has only
# hundredths of a second, or omits the threads that have ended.
cpu() { /usr/bin/python3 -S -c 'import sys, time; print(sum(time.clock_gettime_ns(~int(p) << 3 | 2) for p in sys.argv[1:]) // 1000)' "$@"; }

# memory <field of /proc/PID/status> <pid…>: the sum, in kB.
memory() {
    local pid
    for pid in "${@:2}"; do cat "/proc/$pid/status"; done | awk -v field="$1:" '$1 == field { sum += $2 } END { print sum }'
}

make_image() {
    mkdir "$work/bin"
    cp "$(command -v busybox)" "$work/bin"
    tar --directory "$work" --create --file "$work/tiny.tar" bin
}

# measure_change <name of the figures> <description of the cluster>
measure_change() {
    local round changes=$((4 * ROUNDS)) began used took idle
    sleep 2
    used=$(cpu "${manager:?}") began=$(now)
    for ((round = 0; round < changes; round++)); do
        roost run -d --name probe --stop-timeout 0 tiny busybox sleep 600
        roost rm -f probe
    done
    took=$(($(now) - began)) used=$(($(cpu "$manager") - used)) idle=$(cpu "$manager")
    sleep "${took}e-6"
    idle=$(($(cpu "$manager") - idle))
    echo "$1 $used $took" >>"$FIGURES"
    echo "one run and rm beside $2: $(calc 1 "$took / $changes / 1e3") ms, with $(calc 1 "$used / $changes / 1e3") ms of the manager's CPU" \
        "(idle for as long: $(calc 1 "$idle / $changes / 1e3") ms)"
}
