# Upgrades, for the script `control`. engine_upgrade.sh has the parts that differ between the engines.
#
# The helper container runs the new image, and shares the volume with the primary. It never writes to the old data. A major upgrade makes
# DATA.upgraded-ID, and the primary's next start puts that in place and keeps the old data as DATA.before-upgrade-ID.
# shellcheck shell=sh disable=SC2154,SC2034

read -r upgrade_phase upgrade_id < /etc/roost/upgrade
work=$volume/upgrade-$upgrade_id
# The helper's trials must not replace what the primary has recorded.
[ "$role" != upgrade ] || settings=$work/settings

# is_newer A B: compares two major versions, such as 17 or 10.11.
is_newer() { echo "$1 $2" | awk '{ split($1, a, "."); split($2, b, "."); exit !(a[1] * 1000 + a[2] > b[1] * 1000 + b[2]) }'; }

# replace_data FROM TO: moves the data to TO, and FROM into its place. It does nothing once FROM is gone, and can be interrupted anywhere.
replace_data() {
    [ -e "$1" ] || return 0
    [ ! -e "$data" ] || { [ ! -e "$2" ] && mv "$data" "$2"; }
    mv "$1" "$data"
    sync "$volume"
}

# Puts the data in place that the phase of the upgrade calls for.
switch_data() {
    case $upgrade_phase in
    starting) replace_data "$data.upgraded-$upgrade_id" "$data.before-upgrade-$upgrade_id" ;;
    failed | rolled_back) replace_data "$data.before-upgrade-$upgrade_id" "$data.after-upgrade-$upgrade_id" ;;
    esac
}

# Refuses data that this image's engine would damage or cannot read. Images differ in the id of the engine's user.
adopt_data() {
    [ -e "$data" ] || return 0
    if [ -n "$(data_version)" ] && ! reads_data; then
        echo "the data in this volume is of $engine_name $(data_version), and this image has version $(engine_version)" >&2
        exit 1
    fi
    [ "$(stat -c %u "$data")" = "$(id -u "$engine_user")" ] || find "$data" -depth -exec chown -h "$engine_user:$engine_user" {} +
}

# Deletes the files of upgrades that have ended.
remove_leftovers() {
    case $upgrade_phase in
    checking | converting | starting) return 0 ;;
    finalized) set -- "$data".before-upgrade-* "$data".after-upgrade-* ;;
    esac
    rm -rf "$volume"/upgrade-* "$data".upgraded-* "$@"
}

# Runs beside the server. Deleting old data can take minutes, and `apply` cannot leave a process behind to do it.
remove_leftovers_on_request() {
    while read -r _; do "$0" remove_leftovers < /dev/null || true; done <> /dev/shm/leftovers
}

# report WORD TEXT: records the helper's state for the manager.
report() {
    printf '%s\n' "$1" "$2" > "$work/state.new"
    mv "$work/state.new" "$work/state"
}

# Prints the helper's state. During a copy it adds how much is done, in steps of 10 %.
upgrade_state() {
    [ -e "$work/state" ] || { echo working && return; }
    if [ "$(cat "$work/state")" = "$(printf 'working\ncopying the data')" ]; then
        copied=$(du -sk "$work/data" 2> /dev/null | cut -f 1 || true)
        tenths=$((${copied:-0} * 10 / $(cat "$work/size")))
        printf 'working\ncopying the data: %s%%\n' $((tenths < 9 ? tenths * 10 : 90))
    else
        cat "$work/state"
    fi
}

# The helper's main process. It stays after its work, so that the manager can read the result.
run_upgrade_helper() {
    trap 'exit 0' INT TERM
    mkdir -p "$work"
    if [ -e "$data.upgraded-$upgrade_id" ]; then
        report converted "$(cat "$work/kept-defaults")"
    elif ! "$0" convert 2> "$work/errors"; then
        report failed "$(tail -n 12 "$work/errors" | cut -c 1-400)"
    fi
    while :; do sleep 1; done
}

give_up() {
    printf '%s\n' "$1" >&2
    exit 1
}

# Checks the new image while the primary serves. Ends the process if the data needs no conversion.
check_new_image() {
    report working 'checking the new image'
    new=$(engine_version 2> /dev/null || true)
    [ -n "$new" ] || give_up "the image has no $engine_name server"
    old=$(data_version)
    [ -n "$old" ] || give_up 'the version of the data is unknown'
    ! is_newer "$old" "$new" || give_up "$engine_name cannot be downgraded: the data is of version $old, and the image has $new"
    (lock_settings && "$0" trial /etc/roost) || give_up "$engine_name $new does not start with the instance's settings: change them first"
    [ "$new" != "$old" ] || { report compatible '' && exit 0; }
    { du -sk "$data" 2> /dev/null || true; } | cut -f 1 > "$work/size"
    needed=$(($(cat "$work/size") * 11 / 10 + conversion_room))
    free=$(df -Pk "$volume" | awk 'NR == 2 { print $4 }')
    [ "$needed" -le "$free" ] || give_up "a copy of the data needs $((needed >> 10))M, and the server has $((free >> 10))M free"
}

convert() {
    rm -rf "$work/data" "$work/data.tls"
    check_new_image
    report checked "stopping $engine_name $old for the upgrade to $new"
    until is_frozen; do sleep 0.2; done
    chown "$engine_user" "$work"
    : > "$work/kept-defaults"
    convert_data
    sync -f "$work"
    mv "$work/data" "$data.upgraded-$upgrade_id"
    sync "$volume"
    report converted "$(cat "$work/kept-defaults")"
}
