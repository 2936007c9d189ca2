#!/bin/sh
# Runs again whenever this file or its job changes, so every step must be safe to repeat.
set -eu
[ -f /data/products.json ] || echo '[{"name": "Teapot", "price": 24}]' >/data/products.json
echo "the data is up to date"
