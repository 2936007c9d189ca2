# MariaDB's part of log.sh. A cursor is SERVER:FILE:OFFSET:DIGEST:GTID, and each exported file is a binary log of its own.
# shellcheck shell=sh disable=SC2154,SC2034

# The server always keeps three days of the log.
keep_log() { :; }

log_files() { sed 's#.*/##' "$data/changes.index"; }
# events FILE GTID: prints the end of each event after a transaction, and the GTID of those that start one. The file is read directly,
# because no transaction can commit while the server runs SHOW BINLOG EVENTS.
events() {
    mariadb-binlog --no-defaults --skip-gtid-strict-mode --base64-output=decode-rows --skip-annotate-row-events ${2:+"--start-position=$2"} "$1" |
        LC_ALL=C awk '/^#[0-9]+ +[0-9:]+ server id [0-9]+ +end_log_pos [0-9]+ / {
            print $7, (match($0, /^[^\t]*\tGTID [-0-9]+/) ? substr($0, index($0, "\t") + 6, RLENGTH - index($0, "\t") - 5) : "") }'
}

# The end includes the transactions that still wait for a replica, because a restore point would have them too.
find_log_end() {
    written=$(sql -e 'SELECT @@gtid_binlog_pos')
    found=$(sql -e 'SHOW MASTER STATUS' | cut -f 1,2)
    end_file=${found%%[[:space:]]*} end=${found##*[[:space:]]} gtid=
}

log_cursor() {
    [ "$continues" = true ] || gtid=$(sql -e "SELECT BINLOG_GTID_POS('$end_file', $end)")
    digest=$(digest_before "$data/$end_file" "$end") && echo "$number:$end_file:$end:$digest:$gtid"
}

# Looks for the end of the cursor's last transaction in this server's own log, as a promoted replica has written it.
find_transaction() {
    [ -n "$gtid" ] || return 1
    # A replica's log starts after the last transaction of its copy.
    if [ "$(cat "$data/copied" 2> /dev/null)" = "$gtid" ] && [ "$(log_files | sed -n 1p)" = changes.000001 ]; then
        start_file=changes.000001 start=4
        return 0
    fi
    for start_file in $(log_files | sed '1!G; h; $!d'); do
        start=$(events "$data/$start_file" "${gtid%-*}-$((${gtid##*-} - 1))" 2> /dev/null |
            awk -v gtid="$gtid" '$2 != "" { if ($2 != gtid) exit; inside = 1 } inside { end = $1 } END { print end }')
        [ -z "$start" ] || return 0
    done
    return 1
}

# Prints the files from the start to the end.
pending_files() { log_files | awk -v first="$start_file" -v last="$end_file" '$0 == first { on = 1 } on; $0 == last { on = 0 }'; }

find_log_start() {
    IFS=: read -r writer start_file start digest gtid << EOF
$1
EOF
    if [ "$writer" = "$number" ]; then
        [ "$(digest_before "$data/$start_file" "$start")" = "$digest" ] || return 1
    else
        find_transaction || return 1
    fi
    pending=0
    for file in $(pending_files); do pending=$((pending + $(stat -c %s "$data/$file"))); done
    [ "$pending" -gt 0 ] && has_room $((pending - start))
}

# Each copy starts with its file's magic number and the event that describes the format.
copy_log() {
    part=100000 gtid=$written
    for file in $(pending_files); do
        header=$(($(od -An -tu4 -j 13 -N 4 "$data/$file") + 4))
        from=$((start > header ? start : header)) start=0
        if [ "$file" = "$end_file" ]; then to=$end; else to=$(stat -c %s "$data/$file"); fi
        [ "$from" -lt "$to" ] || continue
        part=$((part + 1))
        byte_range "$data/$file" 0 "$header" > "$out/$part.binlog"
        byte_range "$data/$file" "$from" "$to" >> "$out/$part.binlog"
        last=$(events "$out/$part.binlog" "$written" | awk '$2 != "" { last = $2 } END { print last }')
        gtid=${last:-$gtid}
    done
}

# The replayed transactions are logged with their GTIDs, so an interrupted replay continues after the last one.
replay_log() {
    set -- "$shipments"/*/*.binlog
    [ -e "$1" ] || return 0
    start_private "$settings/starting" /etc/roost "$replaying" --event-scheduler=OFF --rpl-semi-sync-master-enabled=0 \
        --max-allowed-packet=1G || give_up "$(server_errors)"
    applied=$(private_sql -e 'SELECT @@gtid_binlog_pos')
    for first in "$shipments"/[0-9]*; do break; done
    before=$(cat "$first/previous" 2> /dev/null || cat "$first/cursor")
    [ "$(private_sql -e "SELECT '${before##*-}' <= CAST('${applied##*-}' AS UNSIGNED)")" = 1 ] ||
        give_up "the log starts after transaction ${before##*:}, and the restore point ends with $applied"
    TZ=UTC mariadb-binlog --no-defaults --skip-gtid-strict-mode ${applied:+"--start-position=$applied"} --stop-datetime="$moment" "$@" |
        private_sql > /dev/null
    stop_private
}
