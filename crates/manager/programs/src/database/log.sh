# The transaction log of continuous backups, for the script `control`. The files *_log.sh have what differs between the engines.
#
# A cursor is one word that names a position in the log, with a digest of the bytes before it.
# shellcheck shell=sh disable=SC2154,SC2034

# byte_range FILE FROM TO: prints the bytes from one offset up to another. Fails if the file lacks any.
byte_range() {
    [ "$(stat -c %s "$1")" -ge "$3" ] || return 1
    # `tail` gets SIGPIPE if the file is longer.
    { tail -c "+$(($2 + 1))" "$1" || [ $? = 141 ]; } | head -c $(($3 - $2))
}

# digest_before FILE OFFSET: prints a digest of the last 4 KiB. It leaves out the first 24 bytes, in which MariaDB marks an open file.
digest_before() {
    [ -e "$1" ] || return 1
    byte_range "$1" $(($2 > 4120 ? $2 - 4096 : $2 > 24 ? 24 : $2)) "$2" | sha256sum | cut -c 1-16
}

free_bytes() { echo $(($(df -Pk "$volume" | awk 'NR == 2 { print $4 }') << 10)); }
# Whether the disk can spare two copies of so many bytes: the export, and the backup worker's.
has_room() { [ $(($1 * 4)) -le "$(free_bytes)" ]; }

# export_log NONCE [CURSOR]: copies the log after the cursor to log-export-NONCE in the volume, and prints the result as JSON. The copy
# has every commit before the time `until`. If the log does not continue the cursor, nothing is copied.
export_log() {
    exec 9> /dev/shm/exporting
    flock -n 9 || give_up 'an earlier export of the log has not ended'
    if [ "$role" != primary ] || [ ! -e /dev/shm/ready ]; then give_up 'the primary is not ready'; fi
    rm -rf "$volume"/log-export-*
    out=$volume/log-export-$1
    mkdir -m 700 "$out"
    until=$(date +%s)
    find_log_end
    continues=false
    if [ -n "${2:-}" ] && find_log_start "$2"; then
        copy_log
        echo "$2" > "$out/previous"
        continues=true
    fi
    cursor=$(log_cursor)
    echo "$cursor" > "$out/cursor"
    echo "{\"cursor\": \"$cursor\", \"until\": ${until}000, \"continues\": $continues, \"size\": $(($(du -sk "$out" | cut -f 1) << 10))}"
}

# Fails unless each shipment continues the one before it. MariaDB would not notice a gap.
check_shipments() {
    reached=
    for shipment in "$shipments"/[0-9]*; do
        [ -z "$reached" ] || [ "$(cat "$shipment/previous")" = "$reached" ] || give_up "the log has a gap before part ${shipment##*/}"
        reached=$(cat "$shipment/cursor")
    done
}

# Replays the log that a restore has left in replay/SECONDS, up to that Unix time. It can be interrupted anywhere.
replay_pending() {
    for shipments in "$volume"/replay/*; do
        [ -d "$shipments" ] || continue
        moment=$(date -u -d "@${shipments##*/}" '+%Y-%m-%d %H:%M:%S')
        [ -e "$data" ] || give_up "the restored volume has no data of $engine_name"
        echo "replaying the log up to $moment UTC"
        replaying=$volume/replaying
        owned_directory "$engine_user" "$replaying"
        # In a condition, the function would continue after a failure.
        (use_admin_session; check_shipments; replay_log) &
        wait $! || give_up "the log cannot be replayed up to $moment UTC: restore the database again, with another --at or --point"
        mv "$shipments" "$replaying/done"
        sync -f "$volume"
    done
    rm -rf "$volume/replay" "$volume/replaying" "$volume"/log-export-*
}
