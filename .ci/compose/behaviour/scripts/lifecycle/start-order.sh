# shellcheck shell=bash
# `start` waits for a dependency to be healthy, as `up` does.
# Report: https://github.com/Finsys/dockhand/issues/1480
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db, environment: {ON_START: sleep 2}, healthcheck: {test: wget -qO- 127.0.0.1, interval: 1s, retries: 60}}
  app: {image: bb, command: serve, environment: {ON_START: wget -qO- db >>/seen}, depends_on: {db: {condition: service_healthy}}}
END
compose up -d
ready app
compose stop
compose start
ready app
inside app 'cat /seen'
