#!/bin/sh
# by-hand.sh <directory> [<the primary's host>]: runs a PostgreSQL primary whose commits wait for its replica, or that replica. Apart from
# the replication, it has the settings of a new instance of Roost with `--tls off`.
set -eu
data=$1/data
for programs in /usr/lib/postgresql/*/bin; do PATH=$programs:$PATH; done
export HOME=/var/lib/postgresql
cd /
install -d -o postgres -g postgres "$1" /run/postgresql

as_postgres() { setpriv --reuid=postgres --regid=postgres --init-groups "$@"; }

if [ $# = 1 ]; then
    as_postgres initdb -D "$data" --auth=peer --encoding=UTF8 --locale=C.UTF-8 --data-checksums
    printf 'host %s bench all scram-sha-256\n' bench replication >>"$data/pg_hba.conf"
    printf '%s\n' "CREATE ROLE bench LOGIN REPLICATION PASSWORD 'bench' IN ROLE pg_read_all_stats" 'CREATE DATABASE bench OWNER bench' |
        as_postgres postgres --single -D "$data" postgres
else
    until as_postgres pg_basebackup -d "host=$2 user=bench password=bench" -D "$data" --write-recovery-conf --checkpoint=fast; do sleep 1; done
fi
exec setpriv --reuid=postgres --regid=postgres --init-groups postgres -D "$data" -c listen_addresses=0.0.0.0 -c 'synchronous_standby_names=*'
