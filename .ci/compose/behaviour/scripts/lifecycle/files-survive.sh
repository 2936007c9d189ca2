# shellcheck shell=bash
# `stop`, `start` and `restart` keep a container's files, and so does `up` after `stop`.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
END
compose up -d
mark app
compose restart
changes
mark app
compose stop
running
existing
compose start
changes
mark app
compose stop
compose up -d
changes
