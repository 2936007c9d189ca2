#!/usr/bin/env bash
# Volumes beside rsync, btrfs and restic. `files`: snapshots and copies of many small files. `move`: one large file under 200 writes a second.
# `backup`: backups of many small files in a `dir` volume that a running container mounts, beside restic alone.
# Roost's copies go over TLS through the manager, and the peers copy on one machine. All times include the flush to disk.
#
# ROOST=<path> uses that binary. PARTS, DRIVERS: which to run. FILES, GIGABYTES: the sizes. Needs root and both lists of packages.
set -euo pipefail

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
PARTS=${PARTS:-files move backup} DRIVERS=${DRIVERS:-dir btrfs} FILES=${FILES:-1000000} GIGABYTES=${GIGABYTES:-10}
SANDBOX=storage$$
VOLUMES=/var/lib/roost/agent/volumes
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-storage.XXXXXX)

clean_up() {
    local code=$?
    trap - EXIT
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

quiet() { "$@" >"$work/said" 2>&1 || { cat "$work/said" >&2 && return 1; }; }
on() { "$ROOST" sandbox enter --name "$SANDBOX" "$1" -- "${@:2}"; }
timed() {
    local began=$EPOCHREALTIME
    quiet "${@:2}"
    awk -v what="$1" -v began="$began" -v ended="$EPOCHREALTIME" 'BEGIN { printf "%-52s %8.2f s\n", what, ended - began }'
}

# Appends to every n-th file of a volume on s2. A file is read again in the next round if it changed in the last two seconds.
write_files() {
    on s2 perl -e 'my ($top, $count, $step) = @ARGV;
        for (my $n = 0; $n < $count; $n += $step) {
            my $directory = "$top/" . int($n / 1000);
            mkdir $directory if $n % 1000 == 0;
            open my $file, ">>", "$directory/$n" or die $!;
            print $file "$n\n" x 20;
        }' "$VOLUMES/$1" "$FILES" "$2"
    on s2 sync -f "$VOLUMES/$1/"
    sleep 2
}

# A change of the declared loss begins a round at once.
next_round() {
    local before
    before=$("$ROOST" volume copies many -o json 2>/dev/null || true)
    "$ROOST" volume set many --rpo "$1" --detach
    while [[ $("$ROOST" volume copies many -o json 2>/dev/null) == "$before" ]]; do sleep 0.1; done
}

peer_dir() { on s2 sh -c 'rsync -aHAXS --delete "$0/many/" "$1/rsync" && sync -f "$1"' "$VOLUMES" "$work"; }
peer_btrfs() {
    on s2 bash -eo pipefail -c 'cd "$0/.store/many/trees"; btrfs subvolume snapshot -r live "$1"
        btrfs send ${2:+-p "$2"} "$1" | btrfs receive "$0/.store/peer/trees"; sync -f "$0/peer/"' "$VOLUMES" "$@"
}

part_files() {
    local driver peer size
    echo "$FILES small files"
    for driver in $DRIVERS; do
        peer=rsync size=()
        if [[ $driver == btrfs ]]; then peer="btrfs send" size=(--size $((FILES / 150 + 1024))M); fi
        quiet "$ROOST" volume add many --server s2 "${size[@]}"
        quiet "$ROOST" volume add peer --server s2 "${size[@]}"
        write_files many 1
        timed "$driver: snapshot" "$ROOST" volume snapshot many
        timed "$driver: first copy" "$ROOST" volume set many --copy-on s3 --rpo 1d
        # The other server secures a round after it has acknowledged it.
        timed "$driver: second round, nothing changed" next_round 2d
        timed "$driver: first copy by $peer" "peer_$driver" first
        write_files many 1000
        timed "$driver: copy after 0.1 % changed" next_round 3d
        timed "$driver: the same by $peer" "peer_$driver" second first
        timed "$driver: snapshot after 0.1 % changed" "$ROOST" volume snapshot many
        quiet "$ROOST" volume delete many peer
        rm -rf "$work/rsync"
    done
}

# An image whose containers mount the host's /usr.
import_image() {
    [[ ! -e $work/root.tar ]] || return 0
    mkdir -p "$work/root/usr"
    ln -s usr/lib usr/lib64 "$work/root"
    tar -C "$work/root" -cf "$work/root.tar" .
    quiet "$ROOST" image import "$work/root.tar" host
}

peer_restic() { on s2 restic --quiet --cache-dir "$work/cache" -r "$work/alone" -p "$work/passphrase" "$@"; }

# Both sides are timed as whole commands. Only Roost's first run includes a proof.
part_backup() {
    local round
    echo "backups of $FILES small files"
    import_image
    echo "a passphrase for the benchmark" >"$work/passphrase"
    quiet "$ROOST" volume add saved --server s2
    quiet "$ROOST" run -d --name user --stop-timeout 0 -v saved:/data -v /usr:/usr:ro host -- /usr/bin/sleep infinity
    quiet "$ROOST" backup add saved --paused --prove-every 7d --to "$work/ours" --passphrase-file "$work/passphrase"
    quiet peer_restic init
    write_files saved 1
    timed "first backup by restic alone" peer_restic backup "$VOLUMES/saved"
    timed "first backup, with its proof" "$ROOST" backup run saved
    for round in 1 2; do
        write_files saved 100
        {
            timed "round $round: restic alone after 1 % changed" peer_restic backup "$VOLUMES/saved"
            timed "round $round: backup after 1 % changed" "$ROOST" backup run saved
        } | awk '{ print; took[NR] = $(NF - 1) } END { if (NR == 2) printf "%-52s %8.2f\n", "ratio", took[2] / took[1] }'
    done
    quiet "$ROOST" backup delete saved
}

# The worst case: all data is in one file, which the last round has to read. A log outside the cluster has each write.
part_move() {
    import_image
    quiet "$ROOST" volume add large --server s2
    head -c 1M /dev/urandom >"$work/block"
    on s2 perl -0777 -e 'my $block = <STDIN>; open my $file, ">", $ARGV[1] or die $!; print $file $block for 1 .. $ARGV[0] << 10' \
        "$GIGABYTES" "$VOLUMES/large/file" <"$work/block"
    sync -f "$work"
    quiet "$ROOST" run -d --name writer -v large:/data -v /usr:/usr:ro -v "$work:/work" host -- /usr/bin/perl -MTime::HiRes=time,sleep -e '
        my ($stop, $due) = (0, time);
        $SIG{TERM} = sub { $stop = 1 };
        open my $file, "+<", "/data/file" or die $!;
        open my $log, ">>", "/work/times";
        until ($stop) {
            my ($at, $now) = (4096 * int rand((-s $file) / 4096), time);
            sysseek $file, $at, 0 and syswrite $file, pack "A4096", $now or die $!;
            syswrite $log, "$now $at\n";
            sleep $due - $now if ($due += 0.005) > $now;
        }'
    timed "move of $GIGABYTES GB" "$ROOST" volume move large s3 --skip-binds
    sleep 1
    quiet "$ROOST" stop writer
    awk 'NR == 1 { first = $1 } NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 }
        END { printf "%-52s %8.2f s\n", sprintf("longest stop, at %.0f writes a second", NR / (last - first - gap)), gap }' "$work/times"
    perl -e 'my ($work, $size) = @ARGV;
        open my $log, "<", "$work/times"; my %written = map { reverse split } <$log>;
        open my $first, "<", "$work/block"; read $first, my $block, 1 << 20;
        for (my $at = 0; $at < $size << 30; $at += 4096) {
            print $written{$at} ? pack("A4096", $written{$at}) : substr $block, $at % (1 << 20), 4096;
        }' "$work" "$GIGABYTES" | on s3 cmp - "$VOLUMES/large/file"
    echo "the moved file has every write, and no other byte differs"
}

quiet "$ROOST" sandbox up --name "$SANDBOX" --servers 3
for part in $PARTS; do "part_$part"; done
