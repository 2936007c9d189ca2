#!/usr/bin/env bash
# machine.sh <root> <folder> <sandbox>: the first process of a machine with its own mount and process namespaces. The machine's
# files are a throw-away layer over <root>, and its disk /srv is <folder>/srv. When standard input ends, the script removes the
# sandbox and exits, which ends all other processes and mounts.
set -euo pipefail
cd "$2"
mkdir -p upper work merged srv/sandboxes
mount -t overlay -o "lowerdir=$1,upperdir=upper,workdir=work" overlay merged
cd merged
mkdir -p var/lib/roost-sandbox old
mount --bind ../srv srv
mount --bind ../srv/sandboxes var/lib/roost-sandbox
mount --rbind /dev dev
mount --rbind /sys sys
mount -t proc proc proc
mount -t tmpfs -o mode=755 tmpfs run
cp --remove-destination /etc/resolv.conf /etc/hosts etc
pivot_root . old
cd /
hash -r
umount --lazy /old

trap '[[ ! -d /var/lib/roost-sandbox/$3 ]] || roost sandbox down --name "$3"' EXIT
trap exit TERM INT
echo ready
cat >/dev/null
