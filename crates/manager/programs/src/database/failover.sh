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
        serve_primary
    else
        serve_replica
    fi
}

commit_mode() { cut -d ' ' -f 2 /dev/shm/commits; }

# follow_round ROUND MODE: makes commits wait for the replica or not, unless a later round has decided that.
follow_round() {
    exec 6> /dev/shm/following
    flock 6
    read -r known _ < /dev/shm/commits
    [ "$1" -gt "$known" ] || return 0
    set_commit_mode "$2"
    echo "$1 $2" > /dev/shm/commits.new
    mv /dev/shm/commits.new /dev/shm/commits
}

# standby ROUND MODE: follows a round, and prints `linked` if a replica acknowledges commits. One that has made no progress since
# the previous call, although commits wait, does not count.
standby() {
    [ -e /dev/shm/ready ]
    follow_round "$@"
    now=$(replica_progress)
    before=$(cat /dev/shm/progress 2> /dev/null || true)
    echo "$now" > /dev/shm/progress
    case $now in
    none*) echo unlinked ;;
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
