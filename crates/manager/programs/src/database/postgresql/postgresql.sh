# PostgreSQL's part of the script beside this file. The user postgres connects by the socket, without a password.
data=$volume/postgresql
for programs in /usr/lib/postgresql/*/bin; do PATH=$programs:$PATH; done
# An image may have several major versions. Existing data keeps its own.
[ ! -e "$data/PG_VERSION" ] || PATH=/usr/lib/postgresql/$(cat "$data/PG_VERSION")/bin:$PATH
export HOME=/var/lib/postgresql
source="host=$primary user=roost_replica passfile=/dev/shm/pgpass connect_timeout=5"

# Replaces this shell with a program that runs as the user postgres. BusyBox's setpriv cannot change the user, and its su does not fork.
become_postgres() {
    case $setpriv_version in
    *util-linux*) exec setpriv --reuid=postgres --regid=postgres --init-groups "$@" ;;
    *) exec su -s /bin/sh -c 'exec "$@"' -- postgres sh "$@" ;;
    esac
}
setpriv_version=$(setpriv --version 2> /dev/null || true)
as_postgres() (become_postgres "$@")

sql() (export PGOPTIONS="-c client_min_messages=warning ${PGOPTIONS:-}" && become_postgres psql -XqAt -v ON_ERROR_STOP=1 "$@")
# The server would log a failed login for each check by root. The caller decides how long a busy server may take.
answers() { as_postgres pg_isready -q -t 30; }

prepare() {
    owned_directory postgres /run/postgresql
    rm -f /dev/shm/pgpass
    (umask 077 && echo "*:*:*:roost_replica:$(replication_password)" > /dev/shm/pgpass)
    chown postgres /dev/shm/pgpass
    # The volume's lock says that no server runs. Process ids in old lock files are those of others by now.
    rm -f "$data/postmaster.pid" /run/postgresql/.s.PGSQL.*
    [ ! -e "$data" ] || return 0
    rm -rf "$data.new"
    mkdir -m 700 "$data.new"
    chown postgres:postgres "$data.new"
    if [ "$role" = primary ]; then
        as_postgres initdb -D "$data.new" --auth=peer --encoding=UTF8 --locale=C.UTF-8 --data-checksums --no-sync > /dev/null
        sync -f "$data.new"
    else
        until as_postgres pg_basebackup -d "$source" -D "$data.new" --slot=roost_replica --checkpoint=fast; do sleep 1; done
        as_postgres touch "$data.new/standby.signal"
        sync "$data.new"
    fi
    mv "$data.new" "$data"
    sync "$volume"
}

# A replica cannot replay the log while one of these settings is lower than on the primary. Prints the arguments that raise them.
# They are in no file, where they would outlast a promotion.
raised_limits() {
    for one in max_connections max_worker_processes max_wal_senders max_prepared_transactions max_locks_per_transaction; do
        name=$(echo $one | sed s/transaction/xact/)
        needed=$(LC_ALL=C pg_controldata "$data" | sed -n "s/^$name setting: *//p")
        if [ "$needed" -gt "$(as_postgres postgres -D "$data" -C $one)" ]; then echo "--$one=$needed"; fi
    done
}

# A replica that is away holds back up to 10 GB of the log, and cannot fill the primary's disk.
serve() {
    { [ ! -e "$data/standby.signal" ] || raised_limits || true; } > /dev/shm/limits
    [ "$role" = primary ] || set -- -c "primary_conninfo=$source application_name=roost_$term" -c primary_slot_name=roost_replica
    while read -r limit; do set -- "$@" "$limit"; done < /dev/shm/limits
    become_postgres postgres -D "$data" -c 'listen_addresses=0.0.0.0' -c hba_file=/etc/roost/pg_hba.conf -c max_slot_wal_keep_size=10GB \
        -c wal_retrieve_retry_interval=1s -c wal_receiver_timeout=10s -c wal_sender_timeout=10s "$@"
}

become_primary() { sql -c 'SELECT pg_promote(true, 3600) WHERE pg_is_in_recovery()' > /dev/null; }

# Replay pauses when the primary has raised a limit. The container starts again with the new one.
become_replica() {
    (
        until [ "$(sql -c 'SELECT pg_is_wal_replay_paused()')" = t ] && [ "$(raised_limits)" != "$(cat /dev/shm/limits)" ]; do sleep 5; done
        as_postgres pg_ctl -D "$data" stop
    ) &
}

# The replica gets users from the primary. No statement with a password is logged.
apply() {
    sql -c 'SELECT pg_reload_conf()' > /dev/null
    [ "$role" = primary ] || return 0
    # These statements do not wait for the replica, which may need them to connect. A promoted replica repeats them.
    export PGOPTIONS="${PGOPTIONS:-} -c synchronous_commit=local"
    {
        echo "SET log_statement = none; SET log_min_error_statement = panic; SET log_min_duration_statement = -1;"
        cat /etc/roost/wanted.sql
        echo "ALTER ROLE roost_replica PASSWORD '$(replication_password)';"
        for file in /etc/roost/password.*; do
            [ -e "$file" ] || continue
            printf '%s\n' "SELECT format('ALTER ROLE %I PASSWORD %L', '${file##*.}', convert_from('\\x$(hex "$file")', 'UTF8')) \\gexec"
        done
    } | sql > /dev/null
    # A failure is reported for a change, and does not keep the server from opening.
    adopt_databases || [ ! -e /dev/shm/ready ] || return 1
    [ ! -e /etc/roost/extensions ] || { . /etc/roost/extensions.sh && create_extensions; } || [ ! -e /dev/shm/ready ]
}

# Hands each granted database that an administrator has created to its owner role, with its objects. The database changes hands last,
# so an interrupted run is repeated.
adopt_databases() {
    granted=$(sed -n 's/^-- databases: //p' /etc/roost/wanted.sql)
    foreign=$(sql -c "SELECT datname FROM pg_database WHERE datname = ANY (string_to_array('$granted', ' ')) AND datallowconn
        AND pg_get_userbyid(datdba) <> 'roost_owner_' || datname") || return 1
    for database in $foreign; do
        adoption | sql -d "$database" -v owner="roost_owner_$database" > /dev/null || return 1
    done
}

# Roles that owned something keep their rights as members of the new owner. Extensions and functions in untrusted languages stay the
# superuser's. Ids below 16384 are those of built-in objects.
adoption() {
    cat << 'SQL'
SET ROLE NONE; SET search_path = pg_catalog; SET default_transaction_read_only = off; SET lock_timeout = '10s';
CREATE TEMPORARY TABLE found AS SELECT owner, replace(type, 'statistics object', 'statistics') AS type, identity FROM (
    SELECT tableoid, oid, nspowner FROM pg_namespace WHERE nspname !~ '^pg_'
    UNION ALL SELECT tableoid, oid, relowner FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND relpersistence <> 't'
    UNION ALL SELECT tableoid, oid, proowner FROM pg_proc WHERE prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted) OR prokind = 'a'
    UNION ALL SELECT tableoid, oid, typowner FROM pg_type
    UNION ALL SELECT tableoid, oid, collowner FROM pg_collation
    UNION ALL SELECT tableoid, oid, oprowner FROM pg_operator
    UNION ALL SELECT tableoid, oid, stxowner FROM pg_statistic_ext
    UNION ALL SELECT tableoid, oid, cfgowner FROM pg_ts_config
    UNION ALL SELECT tableoid, oid, dictowner FROM pg_ts_dict
    UNION ALL SELECT tableoid, oid, srvowner FROM pg_foreign_server
) AS object (class, id, owner), pg_identify_object(class, id, 0)
WHERE id >= 16384 AND coalesce(schema, '') !~ '^pg_' AND NOT EXISTS (
    SELECT FROM pg_depend WHERE (classid, objid, objsubid) = (class, id, 0) AND (deptype IN ('e', 'i') OR deptype = 'a' AND type = 'sequence'))
UNION ALL SELECT lomowner, 'large object', oid::text FROM pg_largeobject_metadata
UNION ALL SELECT datdba, 'database', quote_ident(datname) FROM pg_database WHERE datname = current_database();
SELECT format('GRANT %I TO %I', :'owner', rolname) FROM pg_roles
    WHERE oid IN (SELECT owner FROM found) AND NOT rolsuper AND rolname !~ '^(pg|roost)_'
    AND NOT pg_has_role(oid, 'roost_users', 'MEMBER') \gexec
SELECT format('ALTER %s %s OWNER TO %I', type, identity, :'owner') FROM found ORDER BY type = 'database' \gexec
SQL
}

applied='coalesce(pg_last_wal_receive_lsn() <= pg_last_wal_replay_lsn(), true)'

status() {
    if [ "$role" = primary ]; then
        sql -c "SELECT json_build_object('connections', count(*)) FROM pg_stat_activity WHERE client_addr IS NOT NULL AND datname IS NOT NULL"
    else
        sql -c "SELECT json_build_object('replicating', EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')
            AND NOT pg_is_wal_replay_paused(),
            'lag', CASE WHEN $applied THEN 0 ELSE greatest(0, extract(epoch FROM now() - pg_last_xact_replay_timestamp()) * 1000)::bigint END)"
    fi
}

# Commits a transaction that only adds an empty message to the log, and prints committed, read_only, full or hangs. A session that
# waits for its commit outlives its client, and keeps the advisory lock. The superuser has reserved connections.
test_commit() {
    sql -c "SELECT CASE WHEN current_setting('transaction_read_only')::boolean THEN 'read_only'
        WHEN (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend')
            > current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int THEN 'full'
        WHEN NOT pg_try_advisory_lock(hashtext('roost_test_commit')) THEN 'hangs'
        WHEN pg_logical_emit_message(true, 'roost', '') IS NOT NULL THEN 'committed' END"
}

# What a replica has received is on its disk, and a promotion applies all of it. A checkpoint now makes that start short.
catch_up() { sql -c CHECKPOINT; }

# Whether the replica has all that the stopped primary wrote. Standard input is an archive of the primary's pg_control.
is_level() {
    mkdir -p /dev/shm/primary/global
    tar -xOf - > /dev/shm/primary/global/pg_control
    state=$(LC_ALL=C pg_controldata /dev/shm/primary)
    [ "$(printf '%s\n' "$state" | sed -n 's/^Database cluster state: *//p')" = 'shut down' ] || return 1
    checkpoint=$(printf '%s\n' "$state" | sed -n 's/^Latest checkpoint location: *//p')
    [ "$(sql -c "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) >= '$checkpoint'")" = t ] || return 1
    # The former primary can follow only a timeline that begins after its last record, which is that checkpoint.
    ! is_automatic || reaches "pg_last_wal_replay_lsn() > '$checkpoint'"
}

dump() { as_postgres pg_dump --format=custom --dbname="$1"; }
drop() { sql -c "DROP DATABASE IF EXISTS \"$1\" WITH (FORCE)"; }

# In a database of ours the shell acts as its owner, so that its users can use the tables that are made there.
shell() {
    has_owner=$(echo "SELECT 1 FROM pg_database WHERE datname = :'name' AND pg_get_userbyid(datdba) = 'roost_owner_' || datname" |
        sql -v name="${1:-}" || true)
    [ -z "$has_owner" ] || export PGOPTIONS="-c role=roost_owner_$1"
    become_postgres psql -v ON_ERROR_STOP=1 "$@"
}

# `roost db restore` turns a dump into a script that starts at an offset. Its last line is: -- NONCE OFFSET trusted|restricted, and then
# in Base64 the locales to try, the extensions to install, and statements that need a superuser.
field() { tail -n 1 "$volume/spool" | cut -d ' ' -f "$1"; }
attachment() { field "$1" | base64 -d; }

# A load must not depend on the instance's settings, nor on those that the script gives the scratch database.
load_options='-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off
    -c client_min_messages=warning -c standard_conforming_strings=on'

in_scratch() (
    export PGCLIENTENCODING=UTF8 PGOPTIONS="$load_options -c role=none -c search_path=pg_catalog,public"
    become_postgres psql -XqAt -v ON_ERROR_STOP=1 -d roost_scratch "$@" > /dev/null
)

# Runs psql as a user of the system and as a role that have no rights outside the scratch database.
as_loader() (
    export PGCLIENTENCODING=UTF8 PGOPTIONS="$load_options"
    set -- psql -Xq -v ON_ERROR_STOP=1 -U roost_loader -d roost_scratch "$@"
    case $setpriv_version in
    *util-linux*) exec setpriv --reuid=65534 --regid=65534 --clear-groups "$@" > /dev/null ;;
    *) exec su -s /bin/sh -c 'exec "$@"' -- nobody sh "$@" > /dev/null ;;
    esac
)

# Creates the scratch database with the first of the dump's locales that this image has.
create_scratch() {
    attachment 5 | {
        missing=
        while read -r options; do
            if refusal=$(sql -c "CREATE DATABASE roost_scratch OWNER roost_loader TEMPLATE template0 $options" 2>&1 < /dev/null); then
                [ -z "$missing" ] || echo "warning: this instance lacks the dump's locale ($missing), so the database has $options" >&2
                exit 0
            fi
            missing=${missing:-$options}
        done
        echo "$refusal" >&2
        exit 1
    }
    sql -c 'REVOKE ALL ON DATABASE roost_scratch FROM PUBLIC'
}

# An extension belongs to the database's owner if that may install it, and else to the superuser. The script fills its tables.
install_extensions() {
    {
        cat << 'SQL'
CREATE FUNCTION pg_temp.install(extension text, schema text) RETURNS void LANGUAGE plpgsql SET search_path = public AS $$
DECLARE command text := format('CREATE EXTENSION IF NOT EXISTS %I %s CASCADE', extension, 'SCHEMA ' || quote_ident(schema));
BEGIN
    IF schema IS NOT NULL AND to_regnamespace(quote_ident(schema)) IS NULL THEN
        EXECUTE format('CREATE SCHEMA %I AUTHORIZATION roost_loader', schema);
    END IF;
    BEGIN
        SET LOCAL ROLE roost_loader;
        EXECUTE command;
    EXCEPTION WHEN insufficient_privilege THEN
        EXECUTE command;
    END;
END $$;
SQL
        attachment 6
        cat << 'SQL'
SELECT format('GRANT SELECT, UPDATE%s ON %s TO roost_loader', CASE WHEN relkind <> 'S' THEN ', INSERT, DELETE' END, c.oid::regclass),
    format('GRANT USAGE ON SCHEMA %s TO roost_loader', relnamespace::regnamespace)
    FROM pg_extension, pg_class c WHERE c.oid = ANY (extconfig) \gexec
SELECT format('GRANT USAGE ON FOREIGN DATA WRAPPER %I TO roost_loader', fdwname) FROM pg_foreign_data_wrapper \gexec
SELECT 'GRANT SET ON PARAMETER session_replication_role TO roost_loader' WHERE current_setting('server_version_num')::int >= 150000 \gexec
SQL
    } | in_scratch -v SHOW_CONTEXT=never
}

# Runs the script, and prints its error or else its first warnings. A psql that knows \restrict refuses its own commands too.
run_script() {
    if as_loader -c "\\restrict $1" 2> /dev/null; then set -- -c "\\restrict $1"; else set --; fi
    if tail -c "+$(($(field 3) + 1))" "$volume/spool" |
        as_loader "$@" -f - -c 'SET client_min_messages = error' -c COMMIT -c ANALYZE 2> "$volume/spool.log"; then
        sed -n 's/^psql:<stdin>:[0-9]*: WARNING: */warning: /p' "$volume/spool.log" | awk '!seen[$0]++ && ++count <= 10' >&2
    else
        sed -nE '/ERROR:|FATAL:|error:/,$ { s/^psql:<stdin>:/line /; p; }' "$volume/spool.log" | cut -c 1-500 >&2
        return 1
    fi
}

discard_scratch() {
    drop roost_scratch
    echo "SELECT 'DROP OWNED BY roost_loader', 'DROP ROLE roost_loader' WHERE to_regrole('roost_loader') IS NOT NULL \\gexec" | sql
}

# verify DATABASE NONCE: loads a script into a scratch database. All of it belongs to the database's owner then, whoever owned it before.
verify() {
    trap 'rm -f "$volume/spool" "$volume/spool.log"; discard_scratch' EXIT
    (umask 077 && cat > "$volume/spool")
    if [ $# = 1 ]; then
        verify_raw "$1"
        return
    fi
    if [ "$(field 2)" != "$2" ]; then
        echo 'the dump did not arrive whole' >&2
        return 1
    fi
    discard_scratch
    sql -c 'CREATE ROLE roost_loader LOGIN BYPASSRLS'
    create_scratch
    install_extensions
    [ "$(field 4)" != trusted ] || sql -c 'ALTER ROLE roost_loader SUPERUSER'
    run_script "$2"
    in_scratch -c "REASSIGN OWNED BY roost_loader TO \"roost_owner_$1\"" -c 'DROP OWNED BY roost_loader'
    attachment 7 | in_scratch
}

# Gives the scratch database the old one's own settings and grants. The dump's settings apply where the old one has none.
carry_over() {
    printf '%s\n' "
        CREATE TEMPORARY TABLE merged AS SELECT setrole, array_agg(item) AS items FROM (
            SELECT DISTINCT ON (setrole, split_part(item, '=', 1)) setrole, item FROM pg_db_role_setting, pg_database d, unnest(setconfig) item
            WHERE setdatabase = d.oid AND datname IN (:'old', 'roost_scratch') AND setrole <> 'roost_loader'::regrole
            ORDER BY setrole, split_part(item, '=', 1), datname = 'roost_scratch') AS chosen GROUP BY setrole;
        DELETE FROM pg_db_role_setting USING pg_database d WHERE setdatabase = d.oid AND datname = 'roost_scratch';
        INSERT INTO pg_db_role_setting SELECT oid, setrole, items FROM merged, pg_database WHERE datname = 'roost_scratch';
        SELECT format('GRANT %s ON DATABASE roost_scratch TO %s', privilege_type, grantee::regrole)
            FROM pg_database, aclexplode(datacl) WHERE datname = :'old' AND grantee <> 0 \gexec" | sql -v old="$1"
}

# The scratch database takes the place of the old one in one transaction.
restore() {
    verify "$@"
    carry_over "$1"
    drop roost_replaced
    # The first rename locks new clients out, and waits 5 s for the present ones to go.
    sql -1 -c "ALTER DATABASE \"$1\" RENAME TO roost_replaced" -c "ALTER DATABASE roost_scratch RENAME TO \"$1\"" &
    swap=$!
    old=$(sql -c "SELECT min(oid) FROM pg_database WHERE datname IN ('$1', 'roost_replaced')")
    while kill -0 $swap 2> /dev/null; do sql -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = $old" > /dev/null; done
    wait $swap
    finish
}

finish() {
    rm -f "$volume/spool" "$volume/spool.log"
    "$0" apply
    discard_scratch
    drop roost_replaced
}
