# shellcheck shell=bash
# `up --wait` fails while a service is unhealthy, even if nothing changed. The service keeps running.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, healthcheck: {test: test ! -e /broken, interval: 1s, retries: 2}}
END
is_unhealthy() { plain ps | grep -qE '[ (]unhealthy'; }
is_healthy() { ! is_unhealthy; }
compose up --wait
mark app
shell app 'touch /broken'
await is_unhealthy
compose up --wait
shell app 'rm /broken'
await is_healthy
compose up --wait
changes
