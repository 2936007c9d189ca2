# PostgreSQL's part of log.sh. A cursor is POSITION:SEGMENT:DIGEST, and an exported file is SEGMENT.OFFSET or a timeline's history.
# shellcheck shell=sh disable=SC2154,SC2034

# Has the server keep 1 GB of the log, or a tenth of the free disk, unless it keeps some already.
keep_log() {
    [ "$(sql -c "SELECT source FROM pg_settings WHERE name = 'wal_keep_size'")" = default ] || return 0
    megabytes=$(($(free_bytes) / 10 >> 20))
    sql -c "ALTER SYSTEM SET wal_keep_size = '$((megabytes < 1024 ? megabytes : 1024))MB'" -c 'SELECT pg_reload_conf()' > /dev/null
}

# segment_before POSITION: sets `segment` to the file with the byte before the position, and `offset` to the position within it. After a
# promotion, the new timeline's first segment starts with a copy of the old one's.
segment_before() {
    index=$((($1 - 1) / segment_size))
    offset=$(($1 - index * segment_size))
    per_group=$((4294967296 / segment_size))
    for segment in "$data"/pg_wal/????????"$(printf '%08X%08X' $((index / per_group)) $((index % per_group)))"; do :; done
    [ -e "$segment" ]
}

# A replay needs a commit at or after its target. This one does not wait for a replica.
find_log_end() {
    found=$(sql -F ' ' -c 'SET synchronous_commit = local' -c "DO 'BEGIN PERFORM pg_logical_emit_message(true, ''roost'', ''''); END'" \
        -c "SELECT pg_current_wal_flush_lsn() - '0/0', setting FROM pg_settings WHERE name = 'wal_segment_size'")
    end=${found% *} segment_size=${found#* }
}

log_cursor() {
    segment_before "$end" && digest=$(digest_before "$segment" "$offset") && echo "$end:${segment##*/}:$digest"
}

find_log_start() {
    start=${1%%:*} shipped=${1#*:}
    [ "$start" -le "$end" ] && segment_before "$start" && [ "$(digest_before "$segment" "$offset")" = "${shipped#*:}" ] || return 1
    # The segment of a new timeline is shipped from its beginning.
    [ "${segment##*/}" = "${shipped%:*}" ] || start=$((start - offset))
    has_room $((end - start))
}

copy_log() {
    while [ "$start" -lt "$end" ]; do
        next=$(((start / segment_size + 1) * segment_size))
        next=$((next < end ? next : end))
        segment_before "$next" || give_up 'a segment of the log was deleted during the export'
        byte_range "$segment" $((start % segment_size)) "$offset" > "$out/${segment##*/}.$((start % segment_size))"
        # The server renames a segment before it overwrites it.
        [ -e "$segment" ] || give_up 'a segment of the log was deleted during the export'
        start=$next
    done
    for history in "$data"/pg_wal/*.history; do
        [ ! -e "$history" ] || [ "$(printf %.8s "${segment##*/}")" = "$(printf %.8s "$shipped")" ] || cp "$history" "$out"
    done
}

# Joins the shipments to whole segments. The restore point has the beginning of the first one.
join_segments() {
    rm -rf "$1"
    mkdir -m 700 "$1"
    for piece in "$shipments"/*/*.*; do
        [ -e "$piece" ] || continue
        name=${piece##*/}
        case $name in *.history) cp "$piece" "$1" && continue ;; esac
        segment=$1/${name%.*}
        [ -e "$segment" ] || [ ! -e "$data/pg_wal/${name%.*}" ] || cp "$data/pg_wal/${name%.*}" "$segment"
        truncate -s "${name#*.}" "$segment"
        cat "$piece" >> "$segment"
    done
    segment_size=$(LC_ALL=C pg_controldata "$data" | sed -n 's/^Bytes per WAL segment: *//p')
    find "$1" -type f ! -name '*.history' -exec truncate -s "$segment_size" {} +
    chown -R postgres:postgres "$1"
}

# link_segments DIRECTORY: adds its segments to those that `dump_log` reads. pg_waldump follows only one timeline, so all links are named
# after the first, and lead to the newest.
link_segments() {
    for segment in "$1"/????????????????????????; do
        name=${segment##*/}
        [ ! -e "$segment" ] || ln -sf "$segment" "$replaying/links/00000001${name#????????}"
    done
}

# dump_log [OPTION...]: prints the records since the restore point's checkpoint. pg_waldump reports the end of the log as an error.
dump_log() {
    redo=$(LC_ALL=C pg_controldata "$data" | sed -n "s/^Latest checkpoint's REDO location: *//p")
    first=$(LC_ALL=C pg_controldata "$data" | sed -n "s/^Latest checkpoint's REDO WAL file: *......../00000001/p")
    for last in "$replaying"/links/*; do :; done
    LC_ALL=C TZ=UTC0 pg_waldump -p "$replaying/links" -s "$redo" "$@" "$first" "${last##*/}" 2> /dev/null || true
}

# Prints the position of a record of `dump_log` as a number, or 0 for an empty line.
record_position() {
    lsn=$(printf '%s\n' "$1" | sed -n 's/, prev .*//; s/.*lsn: //p' | grep . || echo 0/0)
    echo $(((0x${lsn%/*} << 32) + 0x${lsn#*/}))
}

# Prints the position after the last transaction that ended before the moment, or after the restore point's own log if that is later.
# With a time as its target, the server would go on until the next commit. But DROP DATABASE and DROP TABLESPACE take effect before
# theirs. Prints nothing if the log does not reach the moment or the restore point is past it, which the server then reports.
find_target() {
    rm -rf "$replaying/links"
    mkdir "$replaying/links"
    link_segments "$data/pg_wal"
    consistent=$(record_position "$(dump_log | tail -n 1)")
    link_segments "$replaying/segments"
    around=$(dump_log -r Transaction | awk -v moment="$moment" '
        /desc: (COMMIT|ABORT|PREPARE)/ && match($0, /[0-9]+-[0-9]+-[0-9]+ [0-9:]+\.[0-9]+ UTC/) {
            if (substr($0, RSTART, 19) < moment) before = $0
            else if (!/desc: PREPARE/) { print before; print; exit }
        }')
    before=$(record_position "$(printf '%s\n' "$around" | sed -n 1p)")
    after=$(record_position "$(printf '%s\n' "$around" | sed -n 2p)")
    [ "$consistent" -gt 0 ] && [ "$after" -gt "$consistent" ] || return 0
    target=$(((before > consistent ? before : consistent) + 1))
    printf '%X/%X\n' $((target >> 32)) $((target & 0xFFFFFFFF))
}

# The server deletes recovery.signal when it has reached the target. Without hot_standby, it answers only then.
replay_log() {
    if [ ! -e "$shipments/joined" ]; then
        join_segments "$replaying/segments"
        find_target > "$shipments/target"
        rm -f "$data/standby.signal"
        as_postgres touch "$data/recovery.signal"
        sync -f "$volume"
        touch "$shipments/joined"
        sync "$shipments"
    fi
    write_configuration "$data" "$settings/starting" /etc/roost /dev/shm/tls
    ln -sfn "$data" "$replaying/data"
    target=recovery_target_time=$moment+00
    [ ! -s "$shipments/target" ] || target=recovery_target_lsn=$(cat "$shipments/target")
    start_private "$replaying" -c fsync=on -c hot_standby=off -c archive_mode=off -c max_logical_replication_workers=0 \
        -c restore_command="cp $replaying/segments/%f %p 2> /dev/null" -c "$target" \
        -c recovery_target_inclusive=off -c recovery_target_action=promote || give_up "$(server_errors | tail -n 8)"
    kill -INT "$server"
    wait "$server"
}
