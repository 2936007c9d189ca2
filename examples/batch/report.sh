#!/bin/sh
# Exit code 0 completes the instance. After any other code, Roost runs it again.
set -eu
size=$(wc -c </run/secrets/api-key)
echo "$(hostname): the key has $size bytes"
