# PostgreSQL's part of failover.sh. The replica's name is in /dev/shm/commits.conf, which postgresql.conf includes.
# shellcheck shell=sh disable=SC2154

# The slot would keep the log for a replica that no longer follows this server.
turn_into_replica() {
    rm -rf "$data/pg_replslot/roost_replica"
    touch "$data/standby.signal"
}

write_commit_mode() {
    name=roost_$term
    [ "$1" != alone ] || name=
    echo "synchronous_standby_names = '$name'" > /dev/shm/commits.conf.new &&
        chmod 644 /dev/shm/commits.conf.new &&
        mv /dev/shm/commits.conf.new /dev/shm/commits.conf
}

serve_primary() {
    write_commit_mode "$(commit_mode)"
    line="include_if_exists = '/dev/shm/commits.conf'"
    grep -qxF "$line" "$data/postgresql.conf" || echo "$line" >> "$data/postgresql.conf"
    serve_with "$settings/starting" /etc/roost
}

serve_replica() { serve_with "$settings/starting" /etc/roost; }
admit_writes() { :; }

open_session() { sql; }

set_commit_mode() { write_commit_mode "$1" && sql -c 'SELECT pg_reload_conf()' > /dev/null; }

# Prints the position that the replica has flushed, `behind` while it catches up, or `none`, and then whether commits are waiting.
replica_progress() {
    sql -c "SELECT coalesce(max(CASE state WHEN 'streaming' THEN flush_lsn::text ELSE 'behind' END), 'none')
        || CASE WHEN EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep') THEN ' waiting' ELSE ' idle' END
        FROM pg_stat_replication WHERE application_name = 'roost_$term' AND state IN ('catchup', 'streaming')"
}

# Sessions wait only once the checkpointer has read the setting. It does that before it starts a checkpoint.
require_waiting() {
    [ "$(sql -c 'SHOW synchronous_standby_names')" = "roost_$term" ]
    sql -c CHECKPOINT
}

# Names the last commit that the replica has applied. The log also advances without commits.
last_commit() { sql -c 'SELECT pg_last_xact_replay_timestamp()'; }

log_position() { sql -c 'SELECT pg_current_wal_flush_lsn()'; }

# Succeeds if a condition holds within two seconds.
reaches() {
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        [ "$(sql -c "SELECT $1")" != t ] || return 0
        sleep 0.2
    done
    return 1
}

has_position() { reaches "greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) >= '$1'"; }

# The replica flushes the log before it acknowledges it, so a restart loses nothing.
is_complete() { [ -e /dev/shm/ready ] && [ "$(sql -c 'SELECT pg_is_in_recovery()')" = t ]; }
