#!/usr/bin/env bash
# make-fixture.sh <roost> <archive>: has this binary write a small cluster's state, and saves it as a .tar.zst archive.
#
# The archive holds `state`, the state directory of the server s1, and `repository`, a backup of the cluster. `member` is the state
# directory of s1 in a second cluster, which uses etcd. All keys and passwords are made for the fixture.
# The script needs root and the packages of packages.txt.
set -euo pipefail
roost=$(realpath "$1") archive=$(realpath "$2") sandbox=fixture
home=/var/lib/roost-sandbox/$sandbox/s1
export ROOST_SOCKET=$home/run/roost/api.sock
work=$(mktemp -d)
trap '"$roost" sandbox down --name $sandbox; rm -rf "$work"' EXIT
cd "$work"

roost() { "$roost" "$@"; }
enter() { roost sandbox enter --name $sandbox "$@"; }
api() { curl -sS --fail-with-body --unix-socket "$ROOST_SOCKET" -X "$1" "http://roost/v1/$2" --json "$3" >/dev/null; }
await() {
  for _ in $(seq 120); do "$@" >/dev/null 2>&1 && return; sleep 1; done
  "$@"
}

# The image has one tiny program, so that the archive stays small. As a container's main process, it listens at the ports that the health
# checks of managed services try, and sleeps. Otherwise it exits with 0.
mkdir -p image/bin image/etc
cat >idle.c <<'END'
enum { PAUSE = 34, GETPID = 39, SOCKET = 41, BIND = 49, LISTEN = 50, EXIT = 60, GETPPID = 110 };
static long call(long number, long a, long b, long c) {
  __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
  return number;
}
static void listen_at(unsigned short port) {
  unsigned short address[8] = {2, __builtin_bswap16(port)};
  long socket = call(SOCKET, 2, 1, 0);
  call(BIND, socket, (long)address, sizeof address);
  call(LISTEN, socket, 4096, 0);
}
__attribute__((force_align_arg_pointer)) void _start(void) {
  if (call(GETPID, 0, 0, 0) != 1 && call(GETPPID, 0, 0, 0) != 1) call(EXIT, 0, 0, 0);
  listen_at(80);
  listen_at(8404);
  for (;;) call(PAUSE, 0, 0, 0);
}
END
gcc -Os -s -static -nostdlib -Wl,--build-id=none -o image/bin/idle idle.c
ln -s idle image/bin/sh
ln -s idle image/bin/bash
echo from-image >image/etc/image-file
tar -C image --owner 0 --group 0 -cf image.tar .
echo a-long-passphrase >passphrase
echo from-volume >volume-file
echo from-layer >layer-file

roost sandbox up --name $sandbox --servers 2
roost image import image.tar --name idle
echo old-config | roost config add settings
echo from-config | roost config set settings
printf from-secret | roost secret add word
printf '\xef\xbb\xbfcorrect horse battery \r\n' | roost secret key passphrase -
roost network add blue --subnet 10.9.0.0/24
roost network add red --type routed
roost rule add allow blue red 5432
roost volume add data --server s1 --snapshot-every 366d --snapshot-expire 3650d
roost run -d --server s1 --name one --stop-timeout 0 -v data:/data -p 8080:80 -e A=1 -l team=web --memory 64M --cpu 0.1 --pids-limit 50 \
  --config settings:/etc/settings --secret word --restart always --cap-add NET_ADMIN --tmpfs /scratch --add-host db:192.0.2.1 \
  --ulimit nofile=1024 --log-opt max-size=1m idle /bin/idle
roost network join blue one --alias shop
roost cp volume-file one:/data/
roost cp layer-file one:/
roost volume snapshot data first
roost snapshot one first
roost snapshot schedule one --every 366d --expire 3650d
roost job add idle 1 --name web --on s1 --stop-timeout 0 -v web:/data --vip auto --vip-port 80:80 -- /bin/idle
roost cp volume-file web/1:/data/
roost job upgrade web -e B=2 --monitor 1s
roost job add idle 1 --name gone --on s1 --stop-timeout 0 -v gone:/data -- /bin/idle
roost job delete gone
roost object label job web team=shop
roost object annotate secret word note=kept
roost service add one shop 80
roost token create --role deploy:web --description pipeline --expires 3650d >/dev/null
roost token create --uses 2 >/dev/null
registry_token=$(roost token create --registry --push)
roost registry add registry.example.org --mirror https://mirror.example.org
printf %s "$registry_token" | enter s1 -- env ROOST_SOCKET=/run/roost/api.sock "$roost" image push --insecure idle 127.0.0.1:7445/team/idle:1 --user token
sleep 6 # The servers report their volumes every five seconds.
mkdir saved
roost backup add cluster --to "$work/repository" --every 366d --passphrase-file passphrase
cp -a repository saved/

# These records come after the backup, because their programs are not in the image.
roost run -d --server s2 --name moved --stop-timeout 0 idle /bin/idle
roost move moved s1
# The image of an endpoint holds the whole binary, so the images are saved before it exists.
cp -a "$home/lib/images" images
roost endpoint add s2 10.0.2.10
await enter s2 -- curl -sf -X PUT -d from-key http://10.0.2.10:8500/v1/kv/fixture
enter s2 -- curl -sf -X PUT -d '{"Name": "fixture"}' http://10.0.2.10:8500/v1/session/create
enter s2 -- curl -sf -X PUT -d '{"Name": "manual", "Port": 80, "Check": {"TTL": "1h"}}' http://10.0.2.10:8500/v1/agent/service/register
roost webhook add ops http://127.0.0.1:9/hook --event server >/dev/null
roost share add files s2 "$work/files"
roost pool add tank moosefs "s2:$work/tank2" "s1:$work/tank1" --replicas 2
roost db add postgresql s2 shop shop --image idle
roost lb add haproxy s2 -n lb -b job:web:80 --image idle
roost vip add s2 s1 10.200.0.100 --image idle || roost vip list -q | grep vip1 # The record is stored, but no server takes the address.
roost webserver add s2 -n sites --image idle
roost volume add copied --server s1
roost volume set copied --copies 2 --rpo 60s
roost run -d --server s1 --name leased --stop-timeout 0 -v copied:/data idle /bin/idle

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -out ca.crt -subj /CN=pebble \
  -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE 2>/dev/null
jq -n --arg in "$work" '{pebble: {listenAddress: "127.0.0.1:14000", certificate: "\($in)/ca.crt", privateKey: "\($in)/ca.key"}}' >pebble.json
enter s1 -- env PEBBLE_VA_NOSLEEP=1 PEBBLE_VA_ALWAYS_VALID=1 pebble -config "$work/pebble.json" >/dev/null 2>&1 &
await enter s1 -- curl -sfk https://127.0.0.1:14000/dir
roost site add sites shop.example.org job:web:80 --acme me@example.org --acme-url https://127.0.0.1:14000/dir --acme-ca ca.crt

cat >app.toml <<'END'
title = "Notes"
summary = "An app for the fixture"
category = "Examples"
home = "https://example.org"
licence = "Apache-2.0"
image = "notes:1"
command = ["/bin/idle"]
volumes = ["/data"]
known = "the fixture"
[settings.PASSWORD]
secret = 24
about = "A generated password"
[check]
command = ["/bin/idle"]
END
roost image tag idle notes:1
api POST apps/notes/get "$(jq -n --rawfile file app.toml '{app: "notes", files: {notes: $file}, server: "s2"}')"

roost project add shop --instances 3 --memory 1G --default-memory 64M --port-range 9000-9009 --allow-from default:80 \
  --host sites=tenant.example.org
roost image share idle
roost --project shop job add idle 1 --name web --on s1 --stop-timeout 0 -p 9000:80 -- /bin/idle
roost --project shop service publish manual "$(roost --project shop ls -o json | jq -r '.[0].address'):80"
roost user add alice
roost user grant alice deployer --project shop
roost token create --user alice >/dev/null
# Together with the changes above, these give each chain of the audit log an entry.
roost exec one /bin/idle
if roost project delete shop </dev/null 2>/dev/null; then exit 1; fi
roost audit verify

# The slow link keeps this transfer open until the server is switched off.
roost sandbox slow --name $sandbox s2 --delay 300ms
roost push moved s2:copy --detach
roost sandbox kill --name $sandbox s1
cp -a "$home/lib" saved/state
rm -r saved/state/images
mv images saved/state/

# The second manager is a standby, so s1 has a quorum when a test starts it alone.
roost sandbox down --name $sandbox
roost sandbox up --name $sandbox --servers 2
roost image import image.tar --name idle
printf from-secret | roost secret add word
roost server promote s2
printf 'compressed%.0s' {1..100} | roost config add long
roost job add idle 2 --name waits --per-server 1 --stop-timeout 0 --secret word --config long:/etc/long -- /bin/idle
roost sandbox kill --name $sandbox s2
# The instance on s2 comes to wait. The manager saves its mirror only after an object has changed.
await grep -r '"excluded"' "$home/lib/store"
roost object label job waits state=mirrored
await grep -r --include mirror mirrored "$home/lib/member"
roost sandbox kill --name $sandbox s1
# Reserved space and the retired embedded store are left out.
find "$home/lib" -type f \( -name reserve -o -name '*.tmp' -o -name store.redb \) -delete
cp -a --sparse=always "$home/lib" saved/member

rm -r saved/{state,member}/log
tar -C saved --xattrs --xattrs-include '*' --sparse --numeric-owner -cf - state repository member | zstd -19 -f -o "$archive"
