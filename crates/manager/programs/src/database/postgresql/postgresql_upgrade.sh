# PostgreSQL's part of upgrade.sh. pg_upgrade needs both versions in one image, so the new version's pg_dumpall reads the old server.
# shellcheck shell=sh disable=SC2154,SC2034

engine_name=PostgreSQL
# The disk space that a conversion needs beside a copy of the data, in KiB. The load writes up to max_wal_size of log.
conversion_room=$((512 << 10))

engine_version() { postgres --version | sed -n 's/^postgres (PostgreSQL) \([0-9]*\).*/\1/p'; }
data_version() { [ ! -e "$data/PG_VERSION" ] || cat "$data/PG_VERSION"; }
reads_data() { [ "$(data_version)" = "$(engine_version)" ]; }

# An image may have several major versions. The helper uses the newest.
if [ "$role" = upgrade ]; then
    for programs in /usr/lib/postgresql/*/bin; do [ ! -x "$programs/postgres" ] || PATH=$programs:$PATH; done
fi

# Runs in the primary instead of the usual server. The helper's users have other ids, so only the socket's directory keeps others out.
freeze() {
    write_configuration "$data" "$settings/starting" /etc/roost /dev/shm/tls
    owned_directory postgres "$work/old"
    chmod 700 "$work/old"
    rm -f "$work"/old/.s.PGSQL.*
    echo 'local all all trust' > "$work/old/hba.conf"
    become_postgres postgres -D "$data" -c listen_addresses= -c unix_socket_directories="$work/old" -c hba_file="$work/old/hba.conf" \
        -c default_transaction_read_only=on -c max_logical_replication_workers=0 -c max_slot_wal_keep_size=10GB
}

is_frozen() { pg_isready -q -h "$work/old" -U postgres; }
old_sql() { psql -XqAt -v ON_ERROR_STOP=1 -h "$work/old" -U postgres "$@"; }

# in_each_database CLIENT SQL: runs statements in each database that the old server has, and prints its name before each line.
in_each_database() {
    while IFS= read -r PGDATABASE; do
        export PGDATABASE
        printf '%s\n' "$2" | "$1" | awk '{ print ENVIRON["PGDATABASE"] ": " $0 }' || return 1
    done < "$work/databases"
    unset PGDATABASE
}

# Refuses what the dump would leave out or the new server could not load, before the long copy.
check_old_cluster() {
    old_sql -c "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY oid" > "$work/databases"
    obstacles=$(old_sql -c "SELECT format('database %I allows no connections, so it cannot be copied', datname) FROM pg_database
        WHERE NOT datallowconn AND datname <> 'template0'
        UNION ALL SELECT format('transaction %L is prepared: commit it or roll it back first', gid) FROM pg_prepared_xacts")
    [ -z "$obstacles" ] || give_up "$obstacles"
    available=$(private_sql -c "SELECT string_agg(quote_literal(name), ',') FROM pg_available_extensions")
    obstacles=$(in_each_database old_sql "SELECT 'the new image lacks the extension ' || extname FROM pg_extension WHERE extname NOT IN ($available)")
    [ -z "$obstacles" ] || give_up "$obstacles"
}

# Tables of extensions are left out, because a new version may fill them differently.
row_counts="SET search_path = pg_catalog;
    SELECT format('SELECT %L || count(*) || '' rows'' FROM ONLY %s', oid::regclass || ' has ', oid::regclass) FROM pg_class
    WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384
    AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (pg_class.tableoid, pg_class.oid, 'e'))
    ORDER BY oid::regclass::text COLLATE \"C\" \\gexec"

convert_data() {
    export PGOPTIONS="$PGOPTIONS -c role=none -c idle_in_transaction_session_timeout=0"
    new_cluster "$work/data" /etc/roost/settings /etc/roost
    start_private "$work" -c full_page_writes=off -c max_wal_size=256MB -c archive_mode=off || give_up "$(server_errors)"
    check_old_cluster
    report working 'copying the data'
    # The new cluster has the role postgres already. A database that is read-only by default must still take its objects.
    pg_dumpall -h "$work/old" -U postgres --quote-all-identifiers |
        LC_ALL=C sed '1,/^CREATE ROLE "postgres";$/ { /^CREATE ROLE "postgres";$/d; }' |
        PGOPTIONS="$PGOPTIONS -c client_min_messages=error -c default_transaction_read_only=off" private_sql -f - > /dev/null
    report working 'comparing the tables'
    in_each_database old_sql "$row_counts" > "$work/rows.old"
    in_each_database private_sql "$row_counts" > "$work/rows.new"
    cmp -s "$work/rows.old" "$work/rows.new" || give_up "the copy differs from the old data: $(grep -vFxf "$work/rows.new" "$work/rows.old")"
    report working 'collecting statistics'
    in_each_database private_sql 'SET default_transaction_read_only = off; ANALYZE' > /dev/null
    kill -INT "$server"
    wait "$server"
}
