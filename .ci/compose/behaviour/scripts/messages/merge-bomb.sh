# shellcheck shell=bash
# A short file whose merges multiply is refused. The limit on memory protects the machine.
echo 'x-0: &m0 {a: b}' >compose.yaml
for level in {1..58}; do echo "x-$level: &m$level {a: {<<: *m$((level - 1))}, b: {<<: *m$((level - 1))}}"; done >>compose.yaml
echo 'services: {app: {image: bb}}' >>compose.yaml
ulimit -d 500000
compose config -q
if grep -qi memory ~/messages; then echo "it runs out of memory"; fi
