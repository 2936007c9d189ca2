# shellcheck shell=bash
# `run` uses the given files and flags, and leaves the running service alone.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve, environment: {DATABASE: production}}
END
echo 'services: {web: {environment: {DATABASE: test}}}' >test.yaml
compose up -d
mark web
output -f compose.yaml -f test.yaml run --rm web sh -c 'env | grep DATABASE'
output run --rm -e DATABASE=flag web sh -c 'env | grep DATABASE'
inside web 'env | grep DATABASE'
changes
