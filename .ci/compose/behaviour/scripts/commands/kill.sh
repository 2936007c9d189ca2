# shellcheck shell=bash
# `kill` sends a signal. A killed service stays down despite its restart policy, and keeps its files.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, restart: always, environment: {ON_START: trap "touch /tmp/reloaded" HUP, ON_STOP: touch /tmp/saved}}
END
compose up -d
mark app
compose kill -s SIGHUP
await shell app 'test -e /tmp/reloaded'
changes
compose kill
await prints app listed --status exited
compose start
changes
inside app 'ls /tmp'
