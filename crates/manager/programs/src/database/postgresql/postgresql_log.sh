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

# The server deletes recovery.signal when it has reached the target. Without hot_standby, it answers only then.
replay_log() {
    if [ ! -e "$shipments/joined" ]; then
        join_segments "$replaying/segments"
        rm -f "$data/standby.signal"
        as_postgres touch "$data/recovery.signal"
        sync -f "$volume"
        touch "$shipments/joined"
        sync "$shipments"
    fi
    write_configuration "$data" "$settings/starting" /etc/roost /dev/shm/tls
    ln -sfn "$data" "$replaying/data"
    start_private "$replaying" -c fsync=on -c hot_standby=off -c archive_mode=off -c max_logical_replication_workers=0 \
        -c restore_command="cp $replaying/segments/%f %p 2> /dev/null" -c recovery_target_time="$moment+00" \
        -c recovery_target_inclusive=off -c recovery_target_action=promote || give_up "$(server_errors | tail -n 8)"
    kill -INT "$server"
    wait "$server"
}
