# Takes a spare machine out of the cluster. The caller sets `name` to the name of its server.
# Exit code 3 means that the machine is another server, and has not been touched.
# shellcheck shell=sh
set -eu
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
config=/var/lib/roost/config.json
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi </dev/null; }

as_root true
as_root test -e $config || exit 0
as_root grep -qF "\"name\": \"${name:?}\"" $config || exit 3
as_root roost down -y || exit 1
