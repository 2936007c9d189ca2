# Automatic fail-over, for the script `control`. engine_failover.sh has the parts that differ between the engines.
#
# /etc/roost/commits has the round, `wait` or `alone`, and whether a new replica `keeps` its data or `copies` the primary's.
# /dev/shm/commits has the round and the mode that the running primary follows.
# shellcheck shell=sh disable=SC2154

# Makes a former primary the replica, if the manager has found that the new primary has all of its transactions.
rejoin() {
    read -r _ _ start < /etc/roost/commits
    [ "$start" = keeps ] && [ -e "$data" ] && [ ! -e "$volume/replica" ] || return 0
    turn_into_replica
    echo "$term" > "$volume/replica"
    sync -f "$volume"
}

# Runs the server.
start_failover() {
    if [ "$role" = primary ]; then
        cut -d ' ' -f 1,2 /etc/roost/commits > /dev/shm/commits
        rm -f /dev/shm/probes /dev/shm/replies
        mkfifo -m 600 /dev/shm/probes /dev/shm/replies
        ( (exec 8>&- && keep_spare_session) &)
        serve_primary
    else
        serve_replica
    fi
}

commit_mode() { cut -d ' ' -f 2 /dev/shm/commits; }

# follow_round ROUND MODE: makes commits wait for the replica or not, unless a later round has decided that.
follow_round() (
    exec 6> /dev/shm/following
    flock 6 && read -r known _ < /dev/shm/commits || exit 1
    [ "$1" -gt "$known" ] || exit 0
    set_commit_mode "$2" && echo "$1 $2" > /dev/shm/commits.new && mv /dev/shm/commits.new /dev/shm/commits
)

# The spare session outlives a replica, so the term is read again.
probe() { read -r _ term _ < /etc/roost/role && follow_round "$@" && replica_progress; }

# Holds one session for probes that get no connection. Clients use up all connections just when commits wait for a lost replica.
keep_spare_session() {
    until [ -e /dev/shm/ready ]; do sleep 0.2; done
    use_admin_session
    while :; do
        # shellcheck disable=SC2094
        answer_probes 4< /dev/shm/replies 5>&1 | open_session > /dev/shm/replies 2> /dev/null || sleep 0.5
    done
}

# Answers each line ROUND MODE of /dev/shm/probes in /dev/shm/probed, until the session ends. An empty line only tests the session.
# The round's lock is held here, so a probe that has timed out cannot undo a later round.
answer_probes() {
    sql() {
        printf "%s;\nSELECT 'end';\n" "$2" >&5
        while read -r line <&4; do
            [ "$line" != end ] || return 0
            echo "$line"
        done
        return 1
    }
    while sql -c 'SELECT 1' > /dev/null && read -r round wanted; do
        [ -n "$round" ] || continue
        probe "$round" "$wanted" > /dev/shm/probed.new && mv /dev/shm/probed.new /dev/shm/probed || return 1
    done <> /dev/shm/probes
    return 1
}

probe_in_spare_session() {
    rm -f /dev/shm/probed
    echo "$1 $2" 1<> /dev/shm/probes
    for _ in $(seq 40); do
        ! cat /dev/shm/probed 2> /dev/null || return 0
        sleep 0.05
    done
    return 1
}

# standby ROUND MODE: follows a round, and prints `linked` if a replica acknowledges commits. One that has made no progress since
# the previous call, although commits wait, does not count. A server that refuses a connection answers, but one that hangs does not.
standby() {
    [ -e /dev/shm/ready ]
    if now=$(probe "$@"); then
        [ ! -p /dev/shm/probes ] || echo 1<> /dev/shm/probes
    else
        answers
        now=$(probe_in_spare_session "$@")
    fi
    before=$(cat /dev/shm/progress 2> /dev/null || true)
    echo "$now" > /dev/shm/progress
    case $now in
    none*) echo unlinked ;;
    behind*) echo behind ;;
    *waiting) if [ "$now" = "$before" ]; then echo unlinked; else echo linked; fi ;;
    *) echo linked ;;
    esac
}

# position [ROUND]: prints the end of the primary's log. With a round, it fails unless all later commits wait for the replica.
position() {
    if [ $# = 1 ]; then
        [ "$(cat /dev/shm/commits)" = "$1 wait" ]
        require_waiting
    fi
    log_position
}

# Applies all that the replica has received. Fails unless that includes every commit that it has ever acknowledged.
take_over() {
    is_complete
    catch_up
}
