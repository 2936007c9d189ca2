# Engine settings and TLS, for the script `control`. engine_settings.sh has the parts that differ between the engines.
#
# A configuration is a directory with the files `settings` (NAME=VALUE lines), `tls` (the mode), and perhaps `server.crt` and
# `server.crt.key`. /etc/roost is the stored one. New settings are used only after the engine has started with them on scratch data.
# shellcheck shell=sh disable=SC2154

# This directory has the settings that the server last ran with (good), those that last passed a trial (checked) with the values that
# the engine made of them (values), and those of a start that is under way (starting).
settings=$volume/settings
# While this file exists, the server runs with the good settings instead of the stored ones. It has the reason.
refused=/dev/shm/refused
# Exit codes of a trial (sysexits.h): the engine refuses the settings, or the kernel killed it for lack of memory.
EX_CONFIG=78
EX_TEMPFAIL=75

# setting FILE NAME: prints a value.
setting() { sed -n "s/^$2=//p" "$1"; }
setting_names() { sed '/^#/d; s/=.*//' "$1"; }
# Prints the names whose values in a file differ from the good ones.
changed_names() { cat "$settings/good" "$1" | LC_ALL=C sort | LC_ALL=C uniq -u | sed '/^#/d; s/=.*//' | uniq; }
tls_mode() { cat "$1/tls"; }

# Creates the directory, and takes the lock on its files.
lock_settings() {
    mkdir -p "$settings"
    touch "$settings/good"
    exec 7> /dev/shm/checking
    flock 7
}

# copy_certificate FROM TO: gives the engine's user a copy of the certificate and its key.
copy_certificate() {
    [ "$(tls_mode "$1")" != off ] || return 0
    owned_directory "$engine_user" "$2"
    for part in server.crt server.crt.key; do
        (umask 077 && cat "$1/$part" > "$2/new")
        chown "$engine_user" "$2/new"
        mv "$2/new" "$2/$part"
    done
}

refuse() {
    printf '%s\n' "$1" >&2
    exit "$EX_CONFIG"
}

# require_memory FILE BYTES WHAT: refuses buffers that would get the engine killed once they fill up.
require_memory() {
    limit=$(setting "$1" '#memory')
    whose='the memory limit is'
    if [ -z "$limit" ]; then
        limit=$(($(sed -n 's/^MemTotal: *\([0-9]*\).*/\1/p' /proc/meminfo) * 1024))
        whose='the server has'
    fi
    [ "$2" -le $((limit - engine_overhead)) ] ||
        refuse "$3 need $(($2 >> 20))M and the engine $((engine_overhead >> 20))M more, but $whose $((limit >> 20))M"
}

# Ends a trial whose engine has exited with the code $1. Standard input has the engine's reasons.
trial_failed() {
    [ "$1" != 137 ] || { echo 'the engine ran out of memory' >&2 && exit "$EX_TEMPFAIL"; }
    refuse "$(awk 'NR <= 6' | cut -c 1-400)"
}

# Starts the engine with the configuration in $1 on scratch data. The caller holds the lock.
trial() {
    exec 7>&- 8>&- 9>&-
    scratch=$settings/trial
    server=
    trap '[ -z "$server" ] || stop_trial; rm -rf "$scratch"' EXIT
    trap 'exit 1' HUP INT TERM
    # If memory runs out, the kernel kills the trial and not the server beside it.
    echo 1000 2> /dev/null > /proc/self/oom_score_adj || true
    rm -rf "$scratch" "$settings/checked"
    owned_directory "$engine_user" "$scratch"
    try_engine "$1"
    cp "$1/settings" "$settings/checked"
}

is_checked() { cmp -s "$1/settings" "$settings/checked" || "$0" trial "$1"; }

# Whether a new memory limit is too close to what the container uses now. Applying it would fail, or kill the server.
exceeds_limit() {
    limit=$(setting "$1/settings" '#memory')
    [ -n "$limit" ] && [ "$limit" != "$(setting "$settings/good" '#memory')" ] || return 1
    for counters in /sys/fs/cgroup/memory/memory.stat /sys/fs/cgroup/memory.stat; do
        [ -e "$counters" ] || continue
        awk -v limit="$limit" '/^(rss|anon|shmem) / { used += $2 } END { exit used < limit * 0.8 }' "$counters"
        return
    done
}

# Checks the configuration in the archive on standard input. Prints "restart" if the server cannot reload it.
check() {
    next=$(mktemp -d /dev/shm/check.XXXXXX)
    trap 'rm -rf "$next"' EXIT
    tar -xf - -C "$next"
    lock_settings
    code=0
    "$0" trial "$next" || code=$?
    # The trial may have lacked memory only because it ran beside the server. A start repeats it alone.
    [ "$code" != "$EX_TEMPFAIL" ] || { echo restart && return; }
    [ "$code" = 0 ] || exit "$code"
    check_late_settings "$next/settings"
    if needs_restart "$next" || exceeds_limit "$next"; then echo restart; fi
}

# Records that the stored settings are not in use, for the reason in /dev/shm/reason.
mark_refused() {
    cp /etc/roost/settings "$refused.settings"
    [ -s /dev/shm/reason ] || echo 'the engine gave no reason' > /dev/shm/reason
    mv /dev/shm/reason "$refused"
    { echo 'the stored settings are refused, so the last good ones are in use:' && cat "$refused"; } >&2
}

# Prints why the stored settings are not in use, or nothing. Waits for a change that is being applied.
refusal() {
    [ ! -e /dev/shm/ready ] || "$0" apply > /dev/null 2>&1 || true
    [ ! -e "$refused" ] || cat "$refused"
}

# Decides which settings the server starts with: the stored ones, unless they fail their trial or have failed the previous start.
choose_settings() {
    lock_settings
    rm -f "$refused" "$refused.settings"
    chosen=$settings/good
    if cmp -s /etc/roost/settings "$settings/good"; then
        :
    elif cmp -s /etc/roost/settings "$settings/starting"; then
        echo 'the engine did not start with them on the real data' > /dev/shm/reason
        mark_refused
    elif is_checked /etc/roost 2> /dev/shm/reason; then
        chosen=$settings/checked
    else
        mark_refused
    fi
    cp "$chosen" "$settings/starting"
    exec 7>&-
    copy_certificate /etc/roost /dev/shm/tls
    # Many connections need more than the usual 1024 files. POSIX has these options since 2024.
    # shellcheck disable=SC3045
    ulimit -S -n "$(ulimit -H -n)" || true
}

# Records the settings that the server has started with as good.
confirm_settings() {
    [ ! -e "$settings/starting" ] || { sync "$settings/starting" && mv "$settings/starting" "$settings/good"; }
    before_opening
}

# Reloads the stored configuration. A failure leaves the server as it is, and is reported by `status` and `refusal`.
apply_settings() {
    lock_settings
    if cmp -s /etc/roost/settings "$settings/good"; then
        rm -f "$refused" "$refused.settings"
    elif ! cmp -s /etc/roost/settings "$refused.settings"; then
        if { is_checked /etc/roost && reload_settings "$settings/checked"; } 2> /dev/shm/reason; then
            cp "$settings/checked" "$settings/next" && sync "$settings/next" && mv "$settings/next" "$settings/good"
            rm -f "$refused" "$refused.settings"
        else
            mark_refused
        fi
    fi
    exec 7>&-
    copy_certificate /etc/roost /dev/shm/tls
    reload_configuration
}
