#!/usr/bin/env bash
# What the health checks cost an idle cluster. Arguments choose parts; without any, both run. The defaults are in brackets.
#
#   sites   the CPU use of each of SERVERS [3] sandbox servers with SITES [20] HTTPS sites that have no visitors. A second cluster idles
#           at the same time. If BASELINE names the binary of a release without the checks, that cluster runs it with the same sites, and
#           the difference is the cost of all checks. Otherwise it runs ROOST with the same jobs and no sites, and the difference leaves
#           out the tests of paths and disks, which both clusters make.
#   scale   the CPU use for each server among FEW [50] and among MANY [500] hollow servers. Their pings do not reach the kernel.
#
# Each measurement takes IDLE [60] seconds. TIMEOUT [900] limits each step, in seconds. ROOST and HOLLOW name release builds of roost
# and roost-hollow. Needs root, a mounted cgroup v2 hierarchy and the packages of packages.txt. Leaves nothing behind, also when it fails.
set -euo pipefail
shopt -s inherit_errexit
bench=$(dirname "$0")
# shellcheck source=bench/common.sh
source "$bench/common.sh"
# shellcheck source=bench/scale/manager.sh
source "$bench/scale/manager.sh"

ROOST=$(realpath "${ROOST:-$bench/../target/x86_64-unknown-linux-gnu/release/roost}")
HOLLOW=$(realpath -m "${HOLLOW:-$bench/../target/release/roost-hollow}")
BASELINE=${BASELINE:+$(realpath "$BASELINE")}
SERVERS=${SERVERS:-3} SITES=${SITES:-20} FEW=${FEW:-50} MANY=${MANY:-500} IDLE=${IDLE:-60}
MEASURED=health$$ REFERENCE=reference$$ SERVER=10.200.0.1
# The seconds after the last change in which the checks finish their first visits to new instances.
SETTLE=25
work=$(mktemp -d /var/tmp/roost-health.XXXXXX)
# The PATH is that of a service, because a Python version manager slows mmdebstrap's filters down.
export ROOST HOLLOW IDLE FIGURES=$work/figures PATH=/usr/sbin:/usr/bin:/sbin:/bin

remove_clusters() {
    "$ROOST" sandbox down --name "$MEASURED" >/dev/null 2>&1 || true
    "${BASELINE:-$ROOST}" sandbox down --name "$REFERENCE" >/dev/null 2>&1 || true
}
trap 'jobs -p | xargs -r kill 2>/dev/null || true; wait; remove_clusters; rm -rf "$work"' EXIT
trap 'trap "" INT TERM; exit 130' INT TERM

# Runs a command in the background and waits for it, so that a signal is handled at once.
interruptibly() {
    "$@" &
    wait $!
}

# has_page <sandbox> <host name>
has_page() {
    "$ROOST" sandbox enter --name "$1" outside -- \
        curl -sfk -m 5 -o /dev/null --noproxy '*' --connect-to "::$SERVER:" "https://$2/" </dev/null
}

# start_cluster <sandbox> <binary> <sites>: a web server on s1, and a job for each of SITES. It changes variables, so run it in a subshell.
start_cluster() {
    local number image=$work/tiny.tar
    ROOST=$2 work=$work/$1
    export ROOST_SOCKET=/var/lib/roost-sandbox/$1/s1/run/roost/api.sock
    mkdir "$work"
    roost sandbox up --name "$1" --servers "$SERVERS"
    roost image import "$image" tiny
    roost addws s1 -n ws
    for ((number = 1; number <= SITES; number++)); do
        roost addjob tiny 1 --name "app$number" --stop-timeout 0 -- busybox httpd -f -p 80 -h /www
    done
    for ((number = 1; number <= $3; number++)); do roost pubapp ws "s$number.example" "job:app$number:80" --self-signed; done
    for ((number = 1; number <= $3; number++)); do TIMEOUT=30 await "page of site $number" has_page "$1" "s$number.example"; done
}

# cpu_of <cgroup> <pattern>: microseconds of CPU of the processes below the cgroup whose command lines match.
cpu_of() {
    local pids
    mapfile -t pids < <(pgrep --full "$2" | grep -Fxf <(find "$1" -name cgroup.procs -exec cat {} +))
    cpu "${pids[@]}"
}

# Prints a line for each server of both clusters: the sandbox, the server, the time, and the microseconds of CPU of the manager, the
# agent, Nginx and the whole server. Only the last figure includes the applications and the programs that have ended.
sample() {
    local sandbox number group manager agent nginx all
    for sandbox in "$MEASURED" "$REFERENCE"; do
        for ((number = 1; number <= SERVERS; number++)); do
            group=$1/roost-sandbox/$sandbox/s$number
            manager=$(cpu_of "$group" '^[^ ]+ manager *$')
            agent=$(cpu_of "$group" '^[^ ]+ agent *$')
            nginx=$(cpu_of "$group" '^nginx: ')
            all=$(awk '$1 == "usage_usec" { print $2 }' "$group/cpu.stat")
            ((agent > 0 && (number > 1 || manager > 0 && nginx > 0))) || die "a process is missing on s$number of $sandbox"
            echo "$sandbox s$number $(now) $manager $agent $nginx $all"
        done
    done
}

# report <title of the reference>: reads the lines of two samples side by side.
report() {
    awk -v measured="$MEASURED" -v own="$SITES sites" -v other="$1" '
        function row(title, server, one, less,    column) {
            printf "%-4s %-14s", server, title
            for (column = 1; column <= 5; column++) printf " %9.3f", share[one, server, column] - share[less, server, column]
            print ""
        }
        {
            cluster = $1 == measured ? "own" : "other"
            if (cluster == "own") servers[++count] = $2
            for (column = 1; column <= 4; column++) {
                used = 100 * ($(column + 10) - $(column + 3)) / ($10 - $3)
                if (used < 0) ended = $2 " of " $1
                share[cluster, $2, column < 4 ? column : 5] = used
                if (column < 4) share[cluster, $2, 4] += used
            }
        }
        END {
            if (ended) { print "a process on " ended " has ended during the measurement" > "/dev/stderr"; exit 1 }
            printf "%-19s %9s %9s %9s %9s %9s\n", "% of a core", "manager", "agent", "Nginx", "together", "server"
            for (at = 1; at <= count; at++) {
                row(own, servers[at], "own")
                row(other, servers[at], "other")
                row("difference", servers[at], "own", "other")
            }
        }'
}

sites() {
    local cgroups first second title='no sites' count=0
    cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || die "no cgroup v2 hierarchy is mounted"
    if [[ -n $BASELINE ]]; then title=baseline count=$SITES; fi
    make_image
    # The checks read the whole page, so it has the size of a real one.
    mkdir "$work/www"
    head -c 24000 /dev/urandom | base64 >"$work/www/index.html"
    tar --directory "$work" --append --file "$work/tiny.tar" www
    say "starting two clusters of $SERVERS servers, each of which builds its web server's image"
    start_cluster "$MEASURED" "$ROOST" "$SITES" &
    first=$!
    start_cluster "$REFERENCE" "${BASELINE:-$ROOST}" "$count" &
    second=$!
    wait "$first"
    wait "$second"
    say "idling for $SETTLE s, and then measuring for $IDLE s"
    interruptibly sleep "$SETTLE"
    sample "$cgroups" >"$work/before"
    interruptibly sleep "$IDLE"
    sample "$cgroups" >"$work/after"
    paste "$work/before" "$work/after" | report "$title"
    remove_clusters
}

# Every process has the same number of agents in both clusters, because agents in one process share their wake-ups.
scale() {
    [[ -x $HOLLOW ]] || die "$HOLLOW is missing: build roost-hollow, or choose only the part sites"
    interruptibly env PER_PROCESS="$FEW" "$bench/scale/hollow.sh" overhead few "$FEW"
    interruptibly env PER_PROCESS="$FEW" "$bench/scale/hollow.sh" overhead many "$MANY"
    awk -v title="for each server, $MANY against $FEW" '$1 == "few" { agent = $2; manager = $3 }
        $1 == "many" { printf "%s: %.2f times the CPU of its agent, %.2f times that of the manager\n", title, $2 / agent, $3 / manager }' "$FIGURES"
}

(($# > 0)) || set -- sites scale
for part in "$@"; do
    case $part in
    sites | scale) "$part" ;;
    *) die "there is no part $part: use sites or scale" ;;
    esac
done
