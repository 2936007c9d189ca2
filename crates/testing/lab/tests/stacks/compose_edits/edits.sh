#!/usr/bin/env bash
# edits.sh APPLICATION ADDRESS: deploys an application from a new directory, and edits it ten times. After each edit, every request
# to the server at ADDRESS must succeed and find all earlier rows. It needs ROOST, ROOST_SOCKET, SANDBOX and the image `programs`.
set -euo pipefail
declare -A data
case $1 in
ledger) data=([postgres]=./pgdata) ;;
queue) data=([redis]=entries) ;;
shop) data=([postgres]=tables [redis]=entries) ;;
esac
address=$2 rows=0 version=v1 port=8080 replicas=1 mode=first suffix='' app_mounts='' store_mounts='' extra=''
umask 022
mkdir "$1"
cp "$(dirname "$0")/app.py" "$1"
cd "$1"

# Nginx resolves `app` once, when it starts.
echo 'daemon off; events {} http { server { listen 80; location / { proxy_pass http://app:8000; } } }' >nginx.conf
cat >postgres.sh <<'END'
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
install -d -o postgres -m 700 /data/pg
as='setpriv --reuid postgres --regid postgres --clear-groups'
[ -e /data/pg/PG_VERSION ] || { $as initdb --no-sync /data/pg && echo 'host all all all trust' >>/data/pg/pg_hba.conf; }
exec $as postgres -D /data/pg -h '*' -k /tmp
END
declare -A start=([postgres]='sh /postgres.sh' [redis]='redis-server --dir /data --appendonly yes --protected-mode no')
declare -A check=([postgres]='/usr/lib/postgresql/*/bin/pg_isready -h 127.0.0.1' [redis]='redis-cli ping | grep PONG')

render() {
  local store needs='' pace='interval: 1s, retries: 60'
  echo 'volumes: {tables: , entries: , uploads: , media: , dumps: }'
  echo 'services:'
  for store in "${!data[@]}"; do
    needs+="$store$suffix: {condition: service_healthy}, "
    cat <<END
  $store$suffix:
    image: programs
    command: ${start[$store]}
    stop_signal: SIGINT
    environment: {MODE: $mode}
    networks: {default: {aliases: [$store]}}
    volumes: ['${data[$store]}:/data', './postgres.sh:/postgres.sh:ro', $store_mounts]
    healthcheck: {test: '${check[$store]}', $pace}
END
  done
  cat <<END
  app:
    image: programs
    init: true
    command: python3 /app.py
    scale: $replicas
    environment: {STORES: ${!data[*]}}
    volumes: ['./app.py:/app.py:ro', $app_mounts]
    depends_on: {$needs}
    healthcheck: {test: [CMD, bash, -c, ': </dev/tcp/127.0.0.1/8000'], $pace}
  proxy:
    image: programs
    command: nginx
    ports: ['$port:80']
    volumes: ['./nginx.conf:/etc/nginx/nginx.conf:ro']
    depends_on: {app: {condition: service_healthy}}
    healthcheck: {test: [CMD, bash, -c, ': </dev/tcp/127.0.0.1/80'], $pace}
  $extra
END
}

deploy() {
  local found expected
  echo "== $1"
  render >compose.yaml
  "$ROOST" compose up -d --wait --remove-orphans
  found=$("$ROOST" sandbox enter --name "$SANDBOX" s1 -- curl -sS --noproxy '*' -m 10 -w '\n' "http://$address:$port/[1-10]")
  expected=$(seq -f "$version %g" $((rows + 1)) $((rows + 10)))
  diff <(echo "$expected") <(echo "$found")
  rows=$((rows + 10))
}

deploy 'the first deployment'
version=v2 && sed -i s/v1/v2/ app.py
deploy 'new code'
mode=second
deploy 'a new variable for the stores'
replicas=3
deploy 'three replicas'
app_mounts='uploads:/uploads'
deploy 'a volume for the replicas'
store_mounts='dumps:/dumps' all=''
for store in "${!data[@]}"; do all+="'${data[$store]}:/$store:ro', "; done
extra="backup: {image: programs, init: true, command: sleep 9999, volumes: [$all uploads:/uploads, dumps:/dumps]}"
deploy 'a service that mounts all data'
replicas=1 app_mounts='media:/uploads'
deploy 'one replica with another volume'
suffix=_main
deploy 'renamed stores'
port=8081 && sed -i 's/listen 80;/& gzip on;/' nginx.conf
deploy 'another port and configuration for the proxy'
"$ROOST" compose down -v backup
extra=''
deploy 'a service removed with its volumes'
"$ROOST" compose down
version=v3 && sed -i s/v2/v3/ app.py
deploy 'new code after down'
"$ROOST" compose down -v
