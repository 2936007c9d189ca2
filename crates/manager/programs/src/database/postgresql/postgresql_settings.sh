# PostgreSQL's part of settings.sh. The settings are in roost.conf in the data directory, which postgresql.conf includes.
# shellcheck shell=sh disable=SC2154,SC2034

engine_user=postgres
# The memory that the server needs beside its shared memory, in bytes.
engine_overhead=$((64 << 20))

use_admin_session() {
    export PGOPTIONS='-c statement_timeout=0 -c lock_timeout=0 -c default_transaction_isolation=read\ committed'
}

# write_configuration DATA FILE CONFIGURATION CERTIFICATES: gives a data directory the settings in a file and the TLS mode of a
# configuration. ALTER SYSTEM would override them, so its lines for the same names are removed.
write_configuration() {
    {
        sed "/^#/d; s/[\\\\']/&&/g; s/=/ = '/; s/\$/'/" "$2"
        [ "$(tls_mode "$3")" = off ] || printf '%s\n' 'ssl = on' "ssl_cert_file = '$4/server.crt'" "ssl_key_file = '$4/server.crt.key'"
    } > "$1/roost.conf.new"
    names=" $(sed 's/ .*//' "$1/roost.conf.new" | tr '\n' ' ')"
    touch "$1/postgresql.auto.conf"
    awk -v names="$names" '!index(names, " " tolower($1) " ") || !NF' "$1/postgresql.auto.conf" > "$1/postgresql.auto.conf.new"
    for part in "$1/roost.conf" "$1/postgresql.auto.conf"; do
        if cmp -s "$part.new" "$part"; then
            rm "$part.new"
        else
            chmod 600 "$part.new" && chown postgres:postgres "$part.new" && sync "$part.new" && mv "$part.new" "$part"
        fi
    done
    grep -q "^include_if_exists = 'roost.conf'" "$1/postgresql.conf" || echo "include_if_exists = 'roost.conf'" >> "$1/postgresql.conf"
}

# serve_with FILE CONFIGURATION: becomes the server with these settings, and the TLS mode of the configuration.
serve_with() {
    write_configuration "$data" "$1" "$2" /dev/shm/tls
    serve
}

# new_cluster DIRECTORY FILE CONFIGURATION: makes an empty data directory with these settings and the instance's ALTER SYSTEM.
new_cluster() {
    copy_certificate "$3" "$1.tls"
    as_postgres initdb -D "$1" --auth=peer --encoding=UTF8 --locale=C.UTF-8 --data-checksums --no-sync > /dev/null
    [ ! -e "$data/postgresql.auto.conf" ] || cat "$data/postgresql.auto.conf" > "$1/postgresql.auto.conf"
    write_configuration "$1" "$2" "$3" "$1.tls"
}

# start_private DIRECTORY [ARGUMENT...]: starts a server on DIRECTORY/data without a network in the background, with its socket and its log
# in the directory. It archives nothing. Fails with the server's exit code if it does not answer.
start_private() {
    private=$1
    shift
    (become_postgres postgres -D "$private/data" -c listen_addresses= -c unix_socket_directories="$private" -c archive_command= \
        -c fsync=off "$@") < /dev/null > "$private/log" 2>&1 &
    server=$!
    until as_postgres pg_isready -q -h "$private"; do
        if ! kill -0 "$server" 2> /dev/null; then
            ended=$server server=
            wait "$ended" && return 1 || return $?
        fi
        sleep 0.1
    done
}

private_sql() { sql -h "$private" "$@"; }
# Prints the messages of a log on standard input without their prefixes.
log_errors() { sed -nE '/database system is shut down|contains errors|starting PostgreSQL|listening on/d; s/.*(LOG|FATAL|PANIC|ERROR|DETAIL|HINT): +//p; s/^postgres: //p' | sed 's/ in file "[^"]*" line [0-9]*//'; }
server_errors() { log_errors < "$private/log"; }
stop_trial() { { kill -QUIT "$server" && wait "$server"; } 2> /dev/null || true; }

# The settings that the server reads only at its start.
fixed_values="SELECT lower(name) || ' ' || setting FROM pg_settings WHERE context = 'postmaster'"

try_engine() {
    new_cluster "$scratch/data" "$1/settings" "$1"
    # Versions before 15 cannot tell their size without allocating it.
    if megabytes=$(as_postgres postgres -D "$scratch/data" -C shared_memory_size 2> /dev/null); then
        require_memory "$1/settings" $((megabytes << 20)) 'shared_buffers and the other shared memory'
    fi
    start_private "$scratch" || {
        code=$?
        server_errors | trial_failed $code
    }
    # A missing library of session_preload_libraries shows only at a login.
    private_sql -c "$fixed_values" > "$settings/values" 2> "$scratch/login" || log_errors < "$scratch/login" | trial_failed 1
}

# Whether a changed setting is one that the server reads only at its start, and differs from the value in use.
has_fixed_change() {
    current=$(sql -c "$fixed_values")
    for one in $(changed_names "$1"); do
        wanted=$(grep "^$one " "$settings/values") || continue
        printf '%s\n' "$current" | grep -Fx "$wanted" > /dev/null || return 0
    done
    return 1
}

needs_restart() { has_fixed_change "$1/settings"; }

# A replica may have raised its limits above the stored ones, which does no harm.
reload_settings() {
    [ "$role" = replica ] || ! has_fixed_change "$1" || { echo 'they need a restart: stop and start the instance' >&2 && return 1; }
}

# `apply` follows, and has the server read the files.
reload_configuration() { write_configuration "$data" "$settings/good" /etc/roost /dev/shm/tls; }

check_late_settings() { :; }
apply_late_settings() { :; }
before_opening() { :; }
