# shellcheck shell=bash
# `down -v SERVICE` leaves the other services and their volumes alone.
# Report: https://github.com/docker/compose/issues/11203
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [rows:/rows, shared:/shared]}
  web1: {image: bb, command: serve, depends_on: [db], volumes: [own:/own, shared:/shared]}
  web2: {image: bb, command: serve, depends_on: [db]}
volumes: {rows: , shared: , own: }
END
compose up -d
mark db web2
compose down -v --remove-orphans web1
existing
changes
volume "$PROJECT"_{rows,shared,own}
