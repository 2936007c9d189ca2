# MariaDB's part of failover.sh. Commits wait while semi-synchronous replication is enabled, and its timeout never ends that.
# shellcheck shell=sh disable=SC2154

# Any replica's acknowledgement counts, so a former replica must not be able to connect.
replication_password() { { cat /etc/roost/replication && echo "$term"; } | sha256sum | cut -c 1-32; }

turn_into_replica() { touch "$data/copied" "$data/rejoins"; }

# With the replica's half enabled, some versions remove transactions from the log in a crash recovery, although the replica has them.
#
# The server must not get the stop signal. It would end the wait for the replica, and could acknowledge the commits of that group.
serve_primary() {
    rm -f /dev/shm/admitted
    serve_with "$settings/starting" /etc/roost --rpl-semi-sync-master-enabled=0 --rpl-semi-sync-slave-enabled=0 \
        --rpl-semi-sync-master-wait-no-slave=1 --rpl-semi-sync-master-wait-point=AFTER_SYNC --rpl-semi-sync-master-timeout=3155760000000 &
    engine=$!
    trap stop_primary INT TERM
    wait "$engine"
}

stop_primary() {
    trap '' INT TERM
    if [ ! -e /dev/shm/admitted ]; then kill -TERM "$engine" || true; else "$0" shut_down || kill -KILL "$engine" || true; fi
    wait "$engine"
    exit
}

# Gives running writes a second. Fails if commits keep waiting for the replica, because the shutdown would wait with them.
shut_down() {
    shut_down_within 1 || { end_sessions && shut_down_within 2; }
}

shut_down_within() { sql -e "SET lock_wait_timeout = $1; SET GLOBAL read_only = 1; SHUTDOWN WAIT FOR ALL SLAVES"; }

# Ends the clients' sessions, which rolls their writes back. Killing one that waits for the replica could acknowledge other commits, so
# this first waits for all commits, and blocks new ones until the killed sessions are gone.
end_sessions() {
    sql --delimiter=// -e "SET lock_wait_timeout = 3// BACKUP STAGE START// BACKUP STAGE BLOCK_COMMIT//
        FOR found IN (SELECT id FROM information_schema.processlist
            WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'roost_replica') AND command <> 'Daemon') DO
            BEGIN DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; KILL found.id; END;
        END FOR//
        WHILE EXISTS (SELECT 1 FROM information_schema.processlist WHERE command = 'Killed') DO DO SLEEP(0.02); END WHILE"
}

# A stopping replica first tries to reach its primary, which may be gone.
serve_replica() {
    ( (exec 8>&- && until "$0" await_complete 2> /dev/null; do sleep 1; done) &)
    serve_with "$settings/starting" /etc/roost --rpl-semi-sync-slave-kill-conn-timeout=1
}

# Until now the server was read-only for clients, and Roost's own statements did not wait.
admit_writes() {
    [ "$role" = primary ] || return 0
    touch /dev/shm/admitted
    set_commit_mode "$(commit_mode)"
    sql -e 'SET GLOBAL read_only = 0'
}

open_session() { sql --unbuffered --skip-reconnect; }

set_commit_mode() {
    enabled=1
    [ "$1" != alone ] || enabled=0
    sql -e "SET GLOBAL rpl_semi_sync_master_enabled = $enabled"
}

counter() { echo "(SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'RPL_SEMI_SYNC_MASTER_$1')"; }

# Prints the number of the replica's acknowledgements, or none, and then whether commits are waiting.
replica_progress() {
    sql -e "SELECT CONCAT(IF($(counter CLIENTS) > 0, $(counter GET_ACK), 'none'), IF($(counter WAIT_SESSIONS) > 0, ' waiting', ' idle'))"
}

require_waiting() {
    [ "$(sql -e "SELECT $(counter STATUS) = 'ON' AND @@rpl_semi_sync_master_wait_no_slave AND @@rpl_semi_sync_master_timeout > 1e12")" = 1 ]
}

# Names the last commit that the replica has received.
last_commit() { replica_says Gtid_IO_Pos; }

log_position() { sql -e 'SELECT @@gtid_binlog_pos'; }

# Succeeds if the replica has applied a position within two seconds.
has_position() { is_complete && [ "$(sql -e "SELECT MASTER_GTID_WAIT('$1', 2)")" = 0 ]; }

# A replica discards its relay log when it starts, with the commits that it had acknowledged and not applied. It has them again once
# it has reached a position that the primary names after that start.
await_complete() {
    [ -e /dev/shm/ready ]
    write_primary_options
    target=$(mariadb --defaults-file=/dev/shm/primary.cnf --batch --skip-column-names --connect-timeout=5 -e 'SELECT @@gtid_binlog_pos')
    while reached=$(sql -e "SELECT MASTER_GTID_WAIT('$target', 10)") && [ "$reached" != 0 ]; do :; done
    [ "$reached" = 0 ]
    touch /dev/shm/complete
}

is_complete() { [ -e /dev/shm/complete ] && [ "$(replica_says Slave_SQL_Running)" = Yes ]; }

# Applies what has changed. A logged statement may wait for the replica, so a new replica's password is set without one.
apply_changed_users() {
    wanted=$({ cat /etc/roost/wanted.sql && { cat /etc/roost/password.* 2> /dev/null || true; }; } | sha256sum)
    secret=$(replication_password | sha256sum)
    if [ -e /dev/shm/ready ] && [ "$(cat /dev/shm/replica_user)" != "$secret" ]; then
        echo "ALTER USER roost_replica IDENTIFIED BY '$(replication_password)'" | unlogged
        sql -e "SELECT CONCAT('KILL ', id, ';') FROM information_schema.processlist WHERE user = 'roost_replica'" | sql --force
    fi
    echo "$secret" > /dev/shm/replica_user
    if [ -e /dev/shm/ready ]; then
        [ "$(cat /dev/shm/users)" != "$wanted" ] || return 0
        [ "$(commit_mode)" = alone ] || [ "$(replica_progress | cut -d ' ' -f 1)" != none ] || give_up 'the users wait for a replica'
    fi
    apply_users
    echo "$wanted" > /dev/shm/users
}
