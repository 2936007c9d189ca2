# shellcheck shell=bash
# `run` starts the dependencies with their ports, except with `--no-deps`.
# Report: https://github.com/docker/compose/issues/5746
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db, ports: ['8108:80'], healthcheck: {test: wget -qO- 127.0.0.1, interval: 1s, retries: 60}}
  app: {image: bb, command: serve, depends_on: {db: {condition: service_healthy}}}
END
compose run --rm --no-deps app true
running
output run --rm app wget -qO- db
running
published 8108 db
