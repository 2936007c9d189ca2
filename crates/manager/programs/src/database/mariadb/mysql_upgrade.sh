# MariaDB's part of upgrade.sh. A new version takes the files of a cleanly stopped server, and mariadb-upgrade adapts its tables.
# shellcheck shell=sh disable=SC2154,SC2034

engine_name=MariaDB
# The disk space that a conversion needs beside a copy of the data, in KiB.
conversion_room=$((128 << 10))

major_version() { sed -n 's/^\([0-9]*\.[0-9]*\)\..*/\1/p' | tail -n 1; }
engine_version() { mariadbd --version | sed 's/.* Ver //' | major_version; }
data_version() {
    for file in "$data/mysql_upgrade_info" "$data/mariadb_upgrade_info"; do
        [ ! -e "$file" ] || { tr -d '\000' < "$file" && echo; }
    done | major_version
}
reads_data() { ! is_newer "$(data_version)" "$(engine_version)"; }

stop_private() {
    private_sql -e 'SET GLOBAL innodb_fast_shutdown = 1; SHUTDOWN'
    wait "$server"
}

# Prints the defaults that decide the collation of new tables, as settings. Before 11.2 the list of collations did not exist.
collation_defaults() {
    private_sql -e "SELECT CONCAT('collation_server=', @@collation_server); SELECT CONCAT('character_set_collations=', COALESCE(
        (SELECT global_value FROM information_schema.system_variables WHERE variable_name = 'CHARACTER_SET_COLLATIONS'), ''))"
}

# Runs in the primary instead of the server. Only the old version can recover from a crash, so it starts and stops once more.
freeze() {
    if ! is_frozen; then
        use_admin_session
        owned_directory mysql "$work/old"
        start_private "$settings/starting" /etc/roost "$work/old" --event-scheduler=OFF || give_up "$(server_errors)"
        [ -z "$(private_sql -e 'XA RECOVER')" ] || give_up 'there are prepared XA transactions: commit them or roll them back first'
        collation_defaults > "$work/old/defaults"
        stop_private
        touch "$work/frozen"
    fi
    while :; do sleep 1; done
}

is_frozen() { [ -e "$work/frozen" ]; }

convert_data() {
    report working 'copying the data'
    cp -a "$data" "$work/data"
    chown -R mysql:mysql "$work/data"
    report working "upgrading the tables to MariaDB $new"
    copy_certificate /etc/roost /dev/shm/tls
    start_private /etc/roost/settings /etc/roost "$work" --datadir="$work/data" --event-scheduler=OFF || give_up "$(server_errors)"
    mariadb-upgrade --force --socket="$work/socket" > "$work/upgrade.log" 2>&1 || give_up "$(tail -n 10 "$work/upgrade.log")"
    # The program exits with 0 even if it could not repair a table.
    ! grep -B 3 -iE '^status *: *(operation failed|corrupt)' "$work/upgrade.log" >&2 || give_up 'a table could not be upgraded'
    # New tables with another collation could not be joined with the old ones.
    collation_defaults > "$work/defaults"
    grep -vFxf "$work/defaults" "$work/old/defaults" > "$work/kept-defaults" || true
    stop_private
}
