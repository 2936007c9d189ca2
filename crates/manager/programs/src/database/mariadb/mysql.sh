# MariaDB's part of the script beside this file. Root connects by the socket, without a password.
data=$volume/mysql

sql() { mariadb --batch --skip-column-names --binary-mode --max-allowed-packet=1G "$@"; }
# What is done this way does not reach the replica.
unlogged() { sql --init-command='SET sql_log_bin = 0' "$@"; }
# Error 1040 says that all connections are in use, and is an answer too.
answers() { said=$(sql -e 'DO 1' 2>&1) || case $said in *'ERROR 1040 '* | *'1040 - Too many connections'*) ;; *) return 1 ;; esac; }
replica_says() { mariadb -e 'SHOW SLAVE STATUS\G' | sed -n "s/^ *$1: //p"; }

prepare() {
    owned_directory mysql /run/mysqld
    [ ! -e "$data" ] || return 0
    rm -rf "$data.new"
    mariadb-install-db --force --user=mysql --datadir="$data.new" --skip-test-db --innodb-use-native-aio=0 > /dev/null
    sync -f "$data.new"
    mv "$data.new" "$data"
    sync "$volume"
}

# A commit waits for the disk and, while one is connected, for the replica.
serve() {
    exec mariadbd --user=mysql --datadir="$data" --skip-networking=0 --bind-address=0.0.0.0 --skip-name-resolve \
        --character-set-server=utf8mb4 --max-allowed-packet=256M --max-connect-errors=4294967295 --read-only --server-id="$number" \
        --init-connect="$(cat /etc/roost/init_connect.sql)" --innodb-use-native-aio=0 \
        --log-bin=changes --binlog-format=ROW --sync-binlog=1 --expire-logs-days=3 --log-bin-trust-function-creators \
        --relay-log=relayed --log-slave-updates --skip-slave-start --master-info-file=/dev/shm/master.info --slave-net-timeout=10 \
        --rpl-semi-sync-master-enabled --rpl-semi-sync-slave-enabled --rpl-semi-sync-master-wait-no-slave=0 --rpl-semi-sync-master-timeout=3000 \
        "$@"
}

become_primary() {
    mariadb-upgrade --silent > /dev/null
    sql -e 'RESET SLAVE ALL'
    finish
    is_automatic || sql -e 'SET GLOBAL read_only = 0'
}

write_primary_options() {
    (umask 077 && printf '[client]\nhost=%s\nuser=roost_replica\npassword=%s\nskip-ssl-verify-server-cert\n' \
        "$primary" "$(replication_password)" > /dev/shm/primary.cnf)
}

become_replica() {
    sql -e 'STOP SLAVE'
    echo "CHANGE MASTER TO master_host = '$primary', master_user = 'roost_replica', master_password = '$(replication_password)',
        master_connect_retry = 1, master_use_gtid = slave_pos" | sql
    if [ ! -e "$data/copied" ]; then
        write_primary_options
        mariadb-dump --defaults-file=/dev/shm/primary.cnf --all-databases --master-data --gtid --single-transaction --routines --events \
            --max-allowed-packet=1G | unlogged
        unlogged -e 'FLUSH PRIVILEGES'
        sql -e 'SELECT @@gtid_slave_pos' > "$data/copied"
    fi
    # A former primary continues after its own last transaction.
    [ ! -e "$data/rejoins" ] || { sql -e 'SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos' && rm "$data/rejoins" && sync "$data"; }
    mariadb-upgrade --silent > /dev/null
    sql -e 'START SLAVE'
}

# Fills the time zone tables from the image's files, once for each version of those. A replica loads its own.
load_time_zones() {
    [ -d /usr/share/zoneinfo ] || return 0
    version=$(head -n 1 /usr/share/zoneinfo/tzdata.zi 2> /dev/null || echo unknown)
    [ "$(cat "$data/time_zones" 2> /dev/null)" != "$version" ] || return 0
    mariadb-tzinfo-to-sql /usr/share/zoneinfo 2> /dev/null | unlogged mysql && echo "$version" > "$data/time_zones"
}

# The replica gets users from the primary. Only hashes of passwords reach the binary log.
apply() {
    echo "SET GLOBAL init_connect = x'$(hex /etc/roost/init_connect.sql)'" | sql
    load_time_zones || echo 'the time zone tables could not be loaded' >&2
    [ "$role" = primary ] || return 0
    if is_automatic; then apply_changed_users; else apply_users; fi
}

apply_users() {
    {
        echo "SET @roost_replica = PASSWORD('$(replication_password)');"
        for file in /etc/roost/password.*; do
            [ ! -e "$file" ] || echo "SET @\`${file##*.}\` = PASSWORD(x'$(hex "$file")');"
        done
        cat /etc/roost/wanted.sql
    } | sql mysql
}

status() {
    if [ "$role" = primary ]; then
        sql -e "SELECT JSON_OBJECT('connections', COUNT(*)) FROM information_schema.processlist WHERE host LIKE '%:%' AND user <> 'roost_replica'"
        return
    fi
    running=false
    [ "$(replica_says Slave_IO_Running)$(replica_says Slave_SQL_Running)" != YesYes ] || running=true
    lag=$(replica_says Seconds_Behind_Master)
    case $lag in
    [0-9]*) lag=$((lag * 1000)) ;;
    *) if caught_up 0; then lag=0; else lag=null; fi ;;
    esac
    echo "{\"replicating\": $running, \"lag\": $lag}"
}

# Commits a transaction that adds a row and deletes it again, and prints committed, read_only, full or hangs. It uses a table that
# every server has. Root could write despite read_only, and has one more connection than max_connections. A session that waits for its
# commit outlives its client, and keeps the named lock.
test_commit() {
    unlogged --delimiter=// -e "IF @@read_only NOT IN ('0', 'OFF') OR @@tx_read_only THEN SELECT 'read_only';
        ELSEIF (SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'THREADS_CONNECTED')
            > @@max_connections THEN SELECT 'full';
        ELSEIF NOT GET_LOCK('roost_test_commit', 0) THEN SELECT 'hangs';
        ELSE START TRANSACTION;
            REPLACE INTO mysql.innodb_table_stats VALUES ('roost', 'test_commit', NOW(), 0, 0, 0);
            DELETE FROM mysql.innodb_table_stats WHERE database_name = 'roost' AND table_name = 'test_commit';
            COMMIT;
            SELECT 'committed';
        END IF"
}

caught_up() { [ "$(sql -e "SELECT MASTER_GTID_WAIT('$(replica_says Gtid_IO_Pos)', $1)")" = 0 ]; }

# Waits until the replica has applied all that it has received.
catch_up() {
    until caught_up 1; do
        [ "$(replica_says Slave_SQL_Running)" = Yes ] || { replica_says Last_SQL_Error >&2 && return 1; }
    done
}

# Whether the replica has all that the stopped primary wrote. Standard input is an archive of the GTIDs that a clean shutdown leaves.
is_level() {
    all=$(tar -xOf - | tr -cd '0-9 \n-')
    for one in $all; do [ "$(sql -e "SELECT MASTER_GTID_WAIT('$one', 0)")" = 0 ] || return 1; done
}

# A dump of one database lacks that database's own collation.
dump() {
    sql -e "SELECT CONCAT('ALTER DATABASE COLLATE ', @@collation_database, ';')" -- "$1"
    mariadb-dump --single-transaction --routines --events --hex-blob --max-allowed-packet=1G -- "$1"
}

drop() { sql -e "DROP DATABASE IF EXISTS \`$1\`"; }
# The container has no locale, and the client would take its input for Latin-1.
# From 11.4 on the client would verify the certificate even on the local socket.
shell() { exec mariadb --skip-ssl --default-character-set=utf8mb4 "$@"; }

# Removes what a restore leaves. The copy of the old data stays for as long as an import may need it.
tidy() {
    rm -f "$volume/spool" "$volume/spool.new"
    for copy in "$volume"/previous.*.sql; do [ -e "$volume/import.${copy#*/previous.}" ] || rm -f "$copy"; done
    unlogged -e 'DROP DATABASE IF EXISTS roost_scratch; DROP USER IF EXISTS roost_scratch@localhost'
}

# Completes restores that were interrupted. An import that fails has put the old data back, and must not keep the server closed.
finish() {
    tidy
    for pending in "$volume"/import.*.sql; do [ ! -e "$pending" ] || import "$pending" || answers; done
    for pending in "$volume"/restore.*.sql; do [ ! -e "$pending" ] || load "$pending"; done
    tidy
}

# `roost db restore` turns a dump into a script. Its last line is: -- NONCE OFFSET trusted|restricted. The script starts at that offset.
field() { tail -n 1 "$2" | cut -d ' ' -f "$1"; }
script() { tail -c "+$(($(field 3 "$1") + 1))" "$1"; }
# A view that reads another database can be created only by an account that may read it too.
trusted_rights() { [ "$(field 4 "$1")" != trusted ] || echo ', SELECT, EXECUTE'; }

# Runs standard input as an account that has all rights in the database $1, and the global rights $2. Further arguments are the client's.
# In binary mode the client runs no commands of its own. Outside strict mode, the server only warns when it damages text.
as_loader() {
    unlogged -e "CREATE OR REPLACE USER roost_scratch@localhost; GRANT $2 ON *.* TO roost_scratch@localhost;
        GRANT ALL ON \`$(echo "$1" | sed 's/_/\\_/g')\`.* TO roost_scratch@localhost" < /dev/null || return 1
    loaded=$1
    shift 2
    sql --user=roost_scratch --default-character-set=utf8mb4 --comments --local-infile=0 --show-warnings "$@" "$loaded" 2>&1 |
        LC_ALL=C awk '/^ERROR [0-9]|^ERROR( at line [0-9]+)?:/ { print substr($0, 1, 500) }
            /^Warning \(Code 1366\): Incorrect string value/ && !damaged++ { print "text is not in the encoding that the dump declares: " $0 }
            END { exit damaged > 0 }' >&2
}

# verify DATABASE NONCE: loads a script into a scratch database. Without its definers, no object has more rights than the loader.
verify() {
    trap tidy EXIT
    (umask 077 && cat > "$volume/spool")
    if [ $# = 1 ]; then
        verify_raw "$1"
        return
    fi
    if [ "$(field 2 "$volume/spool")" != "$2" ]; then
        echo 'the dump did not arrive whole' >&2
        return 1
    fi
    unlogged -e 'CREATE OR REPLACE DATABASE roost_scratch'
    script "$volume/spool" | LC_ALL=C sed 's/^DEFINER  =  `[^`]*`@`[^`]*`$//' |
        as_loader roost_scratch "BINLOG ADMIN$(trusted_rights "$volume/spool")" --init-command='SET sql_log_bin = 0'
    unlogged -e 'DROP DATABASE roost_scratch'
}

# MariaDB cannot rename a database. So a script that has proved good is kept until it is loaded, by `finish` if need be.
restore() {
    verify "$@"
    disconnect "$1"
    if ! (umask 077 && dump "$1" > "$volume/previous.$1.sql" 2> /dev/null); then
        rm -f "$volume/previous.$1.sql"
        echo 'warning: the old data cannot be dumped, so it is replaced without a copy to fall back on' >&2
    fi
    mv "$volume/spool" "$volume/import.$1.sql"
    sync -f "$volume"
    import "$volume/import.$1.sql"
}

disconnect() { sql -e "SELECT CONCAT('KILL ', id, ';') FROM information_schema.processlist WHERE db = '$1'" | sql --force 2> /dev/null || true; }
recreate() { disconnect "$1" && sql -e "CREATE OR REPLACE DATABASE \`$1\`"; }

# Loads a script into its database, or else puts the old data back. After a restart, this runs while the server is still read-only.
import() {
    database=${1#*/import.}
    database=${database%.sql}
    if recreate "$database" && script "$1" | as_loader "$database" "SET USER, READ_ONLY ADMIN$(trusted_rights "$1")"; then
        rm "$1" && sync "$volume"
        return
    fi
    answers || return 1
    if [ -e "$volume/previous.$database.sql" ]; then
        mv "$volume/previous.$database.sql" "$volume/restore.$database.sql" && rm "$1" &&
            load "$volume/restore.$database.sql" && echo 'the old data was put back' >&2
    else
        rm "$1"
        echo 'the database holds only a part of the dump' >&2
    fi
    return 1
}

# Loads a dump that this instance has made itself.
load() {
    database=${1#*/restore.}
    database=${database%.sql}
    recreate "$database" && sql --comments "$database" < "$1" && rm "$1" && sync "$volume"
}
