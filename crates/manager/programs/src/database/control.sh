#!/bin/sh
# Drives a database. The files named engine*.sh have what differs between MariaDB and PostgreSQL.
# POSIX has pipefail since 2024, and BusyBox has it too. Debian 12's sh does not, but its images have bash.
# shellcheck disable=SC3040
(set -o pipefail) 2> /dev/null || exec bash "$0" "$@"
set -euo pipefail
cd /
volume=/var/lib/database
# primary, replica, or upgrade for the helper of an upgrade; a number that each new replica has another of; the primary's host name; this server's number.
read -r role term primary number < /etc/roost/role

hex() { od -An -v -tx1 "$1" | tr -d ' \n'; }
replication_password() { sha256sum < /etc/roost/replication | cut -c 1-32; }
# Makes a directory that belongs to a user and to the group of the same name.
owned_directory() { mkdir -p "$2" && chown "$1:$1" "$2"; }
. /etc/roost/engine.sh
. /etc/roost/settings.sh
. /etc/roost/engine_settings.sh
. /etc/roost/upgrade.sh
. /etc/roost/engine_upgrade.sh
. /etc/roost/engine_raw.sh
is_automatic() { [ -e /etc/roost/commits ]; }
if is_automatic; then
    . /etc/roost/failover.sh
    . /etc/roost/engine_failover.sh
fi
# Roost's own sessions ignore the users' timeouts and modes. The server and the users' shell must not inherit that.
case $1 in start | shell) ;; *) use_admin_session ;; esac

# A new replica begins with a copy of the primary. What it finds in the volume may be the only copy of something, and is kept.
set_aside() {
    [ "$(cat "$volume/replica" 2> /dev/null)" != "$term" ] || return 0
    [ ! -e "$data" ] || mv "$data" "$data.before-$term"
    echo "$term" > "$volume/replica"
    sync "$volume/replica" "$volume"
}

# Runs beside the server. A restore ends when its client goes away, and this loop finishes it.
attend() {
    until "$0" open; do sleep 2; done
    while read -r _; do "$0" finish < /dev/null || true; done <> /dev/shm/restores
}

apply_all() {
    apply_settings
    apply
    apply_late_settings
    [ "$role" != primary ] || [ ! -p /dev/shm/leftovers ] || echo 1<> /dev/shm/leftovers
}

case $1 in
start)
    # The shell would drop an INT that comes while it waits for a command, and the stop would take its whole grace period.
    trap 'exit 0' INT
    [ "$role" != upgrade ] || run_upgrade_helper
    # After a promotion the replica's container may still be shutting down. The server inherits the lock.
    exec 8> "$volume/lock"
    flock 8
    rm -f /dev/shm/ready /dev/shm/commits /dev/shm/complete
    : > /dev/shm/commits.conf
    chmod 755 "$volume"
    if [ "$role" = replica ] && is_automatic; then rejoin; fi
    if [ "$role" = replica ]; then set_aside; else rm -f "$volume/replica" && switch_data; fi
    # The programs depend on the version of the data, which may just have changed.
    . /etc/roost/engine.sh
    adopt_data
    prepare
    choose_settings
    [ "$role" != primary ] || replay_pending
    [ "$role.$upgrade_phase" != primary.converting ] || freeze
    [ -p /dev/shm/restores ] || mkfifo -m 600 /dev/shm/restores
    # A redirection of the function alone would keep a copy of the lock.
    ( (exec 8>&- && attend) &)
    [ -p /dev/shm/leftovers ] || mkfifo -m 600 /dev/shm/leftovers
    ( (exec 8>&- && remove_leftovers_on_request) &)
    if is_automatic; then start_failover; else serve_with "$settings/starting" /etc/roost; fi
    ;;
open)
    until answers; do sleep 0.1; done
    confirm_settings
    "become_$role"
    exec 9> /dev/shm/applying
    flock 9
    apply_all
    if is_automatic; then admit_writes; fi
    touch /dev/shm/ready
    ;;
apply)
    # Until it is ready, `open` will read the new files.
    exec 9> /dev/shm/applying
    flock 9
    [ ! -e /dev/shm/ready ] || apply_all
    ;;
ready)
    # Clients get the server as soon as it opens, and not only at the next check.
    [ -e /dev/shm/ready ] || for _ in $(seq 25); do [ -e /dev/shm/ready ] || sleep 0.04; done
    [ -e /dev/shm/ready ] && answers
    ;;
verify | restore | finish)
    # One at a time: all use the same scratch database.
    exec 9> /dev/shm/restoring
    flock 9
    [ "$1" = finish ] || echo 1<> /dev/shm/restores
    "$@"
    ;;
status)
    if [ -e "$refused" ]; then status | sed 's/}$/, "settings_refused": true}/'; else status; fi
    ;;
test_commit)
    # A test that hangs keeps the lock, so that its successors do not use up the server's connections.
    exec 9> /dev/shm/committing
    if flock -n 9; then outcome=$(test_commit) || outcome=failed; else outcome=hangs; fi
    echo "\"$outcome\""
    ;;
export_log | keep_log)
    "$@"
    ;;
check | trial | refusal | convert | upgrade_state | remove_leftovers)
    "$@"
    ;;
standby | last_commit | position | has_position | is_complete | await_complete | take_over | shut_down)
    "$@"
    ;;
catch_up | is_level | dump | drop | shell)
    "$@"
    ;;
esac
