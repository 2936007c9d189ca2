# MariaDB's part of settings.sh. Settings are arguments of the server, and a reload is SET GLOBAL.
# shellcheck shell=sh disable=SC2154,SC2034

engine_user=mysql
# The memory that the server needs beside its buffer pool, in bytes.
engine_overhead=$((112 << 20))
# A named time zone needs tables that a new instance and a trial lack, so it is set once the server runs.
time_zone_names='\(default_\)\{0,1\}time_zone'

use_admin_session() { export MARIADB_HOME=/etc/roost MYSQL_HOME=/etc/roost; }

# serve_with FILE CONFIGURATION [ARGUMENT...]: becomes the server with these settings, and the TLS mode of the configuration.
serve_with() {
    file=$1
    mode=$(tls_mode "$2")
    shift 2
    [ "$mode" = off ] || set -- --ssl-cert=/dev/shm/tls/server.crt --ssl-key=/dev/shm/tls/server.crt.key "$@"
    [ "$mode" != required ] || set -- --require-secure-transport "$@"
    while IFS= read -r line; do
        case $line in
        '#'* | time_zone=* | default_time_zone=*) ;;
        *) set -- "--$line" "$@" ;;
        esac
    done < "$file"
    serve "$@"
}

# start_private FILE CONFIGURATION DIRECTORY [ARGUMENT...]: starts a server without a network in the background, with its socket and its
# log in the directory. Fails with the server's exit code if it does not answer.
start_private() {
    file=$1 configuration=$2 private=$3
    shift 3
    (serve_with "$file" "$configuration" "$@" --skip-networking=1 --socket="$private/socket" --pid-file="$private/pid" \
        --master-info-file="$private/master.info") < /dev/null > "$private/log" 2>&1 &
    server=$!
    until private_sql -e 'DO 1' 2> /dev/null; do
        if ! kill -0 "$server" 2> /dev/null; then
            ended=$server server=
            wait "$ended" && return 1 || return $?
        fi
        sleep 0.1
    done
}

private_sql() { sql --socket="$private/socket" "$@"; }
server_errors() { sed -n '/Aborting/d; /mysql\.plugin/d; s/.*\[ERROR\] *\(Buffered error: *\)\{0,1\}//p' "$private/log"; }
stop_trial() { { kill -KILL "$server" && wait "$server"; } 2> /dev/null || true; }

# Prints a size with the suffix K, M, G or T in bytes, and 0 for other text.
bytes() {
    # The awk of BusyBox may be built without the operator for powers.
    printf '%s\n' "$1" | awk '{ size = /^[0-9]+[KkMmGgTt]?$/ ? $0 + 0 : 0; most = 1073741824 * 1073741824
        for (left = index("KMGT", toupper(substr($0 " ", match($0 " ", /[^0-9]/), 1))); left > 0; left--) size *= 1024
        printf "%.0f\n", (size < most ? size : most) }'
}

# The buffers that the server fills over time. Those of other storage engines count only when they were set.
buffer_bytes() {
    total=$(bytes "$(setting "$1" innodb_buffer_pool_size | grep . || echo 128M)")
    for buffer in innodb_log_buffer_size key_buffer_size aria_pagecache_buffer_size query_cache_size; do
        total=$((total + $(bytes "$(setting "$1" $buffer)")))
    done
    echo "$total"
}

try_engine() {
    require_memory "$1/settings" "$(buffer_bytes "$1/settings")" 'innodb_buffer_pool_size and the other buffers'
    copy_certificate "$1" "$scratch/tls"
    owned_directory mysql "$scratch/data"
    owned_directory mysql /run/mysqld
    tried=$1
    set -- --datadir="$scratch/data" --skip-grant-tables
    [ "$(tls_mode "$tried")" = off ] || set -- "$@" --ssl-cert="$scratch/tls/server.crt" --ssl-key="$scratch/tls/server.crt.key"
    start_private "$tried/settings" "$tried" "$scratch" "$@" || {
        code=$?
        server_errors | trial_failed $code
    }
    # The server only warns of a value that is out of range or no boolean, and of a plugin that it cannot load.
    warnings=$(sed -n "s/.*\(option '.*\)/\1/p; s/.*\(Can't open shared library.*\)/\1/p" "$scratch/log")
    for one in $(setting_names "$tried/settings"); do
        case $warnings in
        *"option '$one'"*) refuse "$one cannot be $(setting "$tried/settings" "$one"): $warnings" ;;
        esac
    done
    [ -z "$warnings" ] || refuse "$warnings"
    record_values "$tried/settings"
}

# Writes a line for each variable: its name, and the statement that sets it as in the trial, or else the word restart.
record_values() {
    private_sql -e "SELECT CONCAT(LOWER(variable_name), ' ', IF(read_only = 'YES', 'restart', CONCAT('SET GLOBAL ', variable_name, ' = ',
        CASE WHEN global_value IS NULL THEN 'NULL' WHEN variable_type REGEXP 'INT|DOUBLE' THEN global_value
        ELSE CONCAT('CONVERT(x''', HEX(global_value), ''' USING utf8mb4)') END)))
        FROM information_schema.system_variables WHERE variable_scope <> 'SESSION ONLY' AND variable_name <> 'EVENT_SCHEDULER'" > "$settings/values"
    # The trial has no grant tables, and so no event scheduler.
    scheduler=$(setting "$1" event_scheduler | tr '[:lower:]' '[:upper:]')
    case $scheduler$(sql -e 'SELECT @@event_scheduler' 2> /dev/null || true) in
    *DISABLED*) echo 'event_scheduler restart' ;;
    *) echo "event_scheduler SET GLOBAL event_scheduler = ${scheduler:-OFF}" ;;
    esac >> "$settings/values"
    # The server also takes abbreviations and prefixes such as loose_, which would get around the list of reserved names.
    for one in $(setting_names "$1"); do
        case $one in
        default_time_zone | plugin_load | plugin_load_add | performance_schema_* | transaction_isolation) ;;
        *) grep -q "^$one " "$settings/values" || refuse "$one is not the name of a system variable" ;;
        esac
    done
}

# Prints the statements that take the server to the settings in a file, and the word restart for each that has none.
reload_statements() {
    for one in $(changed_names "$1"); do
        case $one in
        time_zone | default_time_zone) continue ;;
        transaction_isolation) grep -q "^$one " "$settings/values" || one=tx_isolation ;;
        esac
        sed -n "s/^$one \(.*\)/\1;/p" "$settings/values" | grep . || echo 'restart;'
        # A new character set brings its default collation with it.
        [ "$one" != character_set_server ] || sed -n 's/^collation_server \(.*\)/\1;/p' "$settings/values"
    done
}

has_certificate() { [ "$(sql -e 'SELECT @@ssl_cert')" = /dev/shm/tls/server.crt ]; }

needs_restart() {
    if has_certificate; then [ "$(tls_mode "$1")" != off ]; else [ "$(tls_mode "$1")" = off ]; fi || return 0
    case $(reload_statements "$1/settings") in *'restart;'*) return 0 ;; esac
    # Some versions cannot grow the buffer pool beyond a size that is fixed at the start.
    most=$(sql -e "SELECT global_value FROM information_schema.system_variables WHERE variable_name = 'INNODB_BUFFER_POOL_SIZE_MAX'")
    [ -n "$most" ] && [ "$(sed -n 's/^innodb_buffer_pool_size .* //p' "$settings/values")" -gt "$most" ]
}

reload_settings() {
    statements=$(reload_statements "$1")
    case $statements in *'restart;'*) echo 'they need a restart: stop and start the instance' >&2 && return 1 ;; esac
    printf '%s\n' "$statements" | sql
}

reload_configuration() {
    has_certificate || return 0
    required=OFF
    [ "$(tls_mode /etc/roost)" != required ] || required=ON
    sql -e "FLUSH LOCAL SSL; SET GLOBAL require_secure_transport = $required"
}

# Prints the time zone of a file of settings as an SQL value.
time_zone() {
    zone=$(setting "$1" "$time_zone_names" | tail -n 1)
    echo "CONVERT(x'$(printf %s "${zone:-SYSTEM}" | hex -)' USING utf8mb4)"
}

check_late_settings() { reason=$(sql -e "SET time_zone = $(time_zone "$1")" 2>&1) || refuse "$(echo "$reason" | tail -n 1)"; }

apply_late_settings() {
    # A time zone that was set by hand stays until the instance has one of its own.
    grep -q "^$time_zone_names=" "$settings/good" || [ -e /dev/shm/time_zone ] || return 0
    touch /dev/shm/time_zone
    sql -e "SET GLOBAL time_zone = $(time_zone "$settings/good")" 2> /dev/shm/reason || mark_refused
}

before_opening() {
    sql -e "SET GLOBAL time_zone = $(time_zone "$settings/good")" 2> /dev/null || true
    [ "$role" = replica ] || return 0
    # The replica encrypts its connection. It has no CA for a certificate of the user, so it does not verify the primary.
    encrypts=1
    [ "$(tls_mode /etc/roost)" != off ] || encrypts=0
    sql -e "STOP SLAVE; CHANGE MASTER TO master_host = '$primary', master_ssl = $encrypts, master_ssl_verify_server_cert = 0"
}
