# shellcheck shell=bash
# The old container has ended before the new one opens its data.
cat >compose.yaml <<'END'
services:
  db:
    image: bb
    command: serve v${VERSION:-1}
    volumes: [./data:/data]
    environment: {ON_START: echo start >>/data/log, ON_STOP: sleep 1; echo stop >>/data/log}
END
compose up -d
ready db
VERSION=2 compose up -d
ready db
inside db 'cat /data/log'
