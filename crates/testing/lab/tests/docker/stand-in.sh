#!/bin/sh
# Stands for the programs of well-known images. What it has runs; what serves, or takes flags, stays until it is asked to end; all else is a
# tool that has done its work.
case "$1" in
serve | server | -* | *-server | *d | postgres) ;;
*)
    command -v "$1" > /dev/null && exec "$@"
    echo "$*"
    exit 0
    ;;
esac
for word; do [ "$word" = --help ] && echo "$*" && exit 0; done
trap 'exit 0' TERM
echo "$*"
while :; do
    sleep 0.1
done
