# shellcheck shell=bash
# `stop SERVICE` stops nothing else, and a service can restart while its dependency is stopped.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  app: {image: bb, command: serve, depends_on: [db]}
END
compose up -d
compose stop db
running
compose restart app
running
compose stop
compose start app
running
