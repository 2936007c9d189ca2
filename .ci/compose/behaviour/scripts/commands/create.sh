# shellcheck shell=bash
# `create` starts nothing, and `start` then does.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [data:/data], environment: {ON_START: echo start >>/data/log}}
volumes: {data: }
END
compose create
running
existing
volume "${PROJECT}_data"
compose start
mark app
inside app 'cat /data/log'
compose create
changes
