#!/usr/bin/env bash
# make-root.sh <folder>: makes <folder>/root, a Debian 13 that is configured like Debian's cloud images. The packages come from this
# machine's mirror. A root is reused for two weeks, or until this script changes.
set -euo pipefail
recipe=$(sha256sum <"$0")
mkdir -p "$1"
cd "$1"
exec 9>lock
flock 9
[[ -z $(find ready -mtime -14 2>/dev/null) || $(cat ready) != "$recipe" ]] || exit 0
rm -rf --one-file-system ready root

# shellcheck disable=SC2016 # apt expands this variable.
mirror() { apt-get indextargets --format '$(REPO_URI)' "Label: $1" | sed -n 1p; }
main=$(mirror Debian)
security=$(mirror Debian-Security)
[[ -n $main ]] || { echo "apt knows no Debian mirror: run apt-get update" >&2 && exit 1; }
# Roost's dependencies are left to the installation of its package.
unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
    --include=libnss-myhostname,curl,iproute2,mount,procps,docker-registry,lxc \
    --include=moosefs-master,moosefs-chunkserver,moosefs-metalogger,moosefs-client \
    trixie root "$main"

sed -i 's/^hosts:.*/hosts:          files myhostname resolve [!UNAVAIL=return] dns/' root/etc/nsswitch.conf
rm root/etc/apt/sources.list
mkdir -p root/etc/apt/mirrors
add_source() {
    echo "$2" >"root/etc/apt/mirrors/$1.list"
    printf 'Types: deb deb-src\nURIs: mirror+file:///etc/apt/mirrors/%s.list\nSuites: %s\nComponents: main\n' "$1" "$3"
    printf 'Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg\n\n'
}
{
    add_source debian "$main" 'trixie trixie-updates trixie-backports'
    [[ -z $security ]] || add_source debian-security "$security" trixie-security
} >root/etc/apt/sources.list.d/debian.sources
# The root reaches the mirror in the way that this machine does.
apt-config dump | sed -nE '/^Acquire::(Check-|https?::Proxy)/Ip' >root/etc/apt/apt.conf.d/90machine
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin root/usr/sbin/policy-rc.d
echo "$recipe" >ready
