# MariaDB's part of log.sh. A cursor is SERVER:FILE:OFFSET:DIGEST:GTID, and each exported file is a binary log of its own.
# shellcheck shell=sh disable=SC2154,SC2034

# The server always keeps three days of the log.
keep_log() { :; }

log_files() { sed 's#.*/##' "$data/changes.index"; }
# events FILE OFFSET: prints the offset and the end of each event, and the GTID of those that start a transaction.
events() {
    sql --quick -e "SHOW BINLOG EVENTS IN '$1' FROM $2" |
        awk -F '\t' '{ print $2, $5, ($3 == "Gtid" && match($6, /GTID [-0-9]+/) ? substr($6, RSTART + 5, RLENGTH - 5) : "") }'
}

find_log_end() {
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
    for start_file in $(log_files | sed '1!G; h; $!d'); do
        start=$(events "$start_file" 4 | awk -v gtid="$gtid" '$3 != "" { inside = $3 == gtid } inside { end = $2 } END { print end }')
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
    part=100000
    for file in $(pending_files); do
        header=$(($(od -An -tu4 -j 13 -N 4 "$data/$file") + 4))
        from=$((start > header ? start : header)) start=0
        if [ "$file" = "$end_file" ]; then to=$end; else to=$(stat -c %s "$data/$file"); fi
        [ "$from" -lt "$to" ] || continue
        part=$((part + 1))
        byte_range "$data/$file" 0 "$header" > "$out/$part.binlog"
        byte_range "$data/$file" "$from" "$to" >> "$out/$part.binlog"
        last=$(events "$file" "$from" | awk -v to="$to" '$1 < to + 0 && $3 != "" { last = $3 } END { print last }')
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
