# shellcheck shell=bash
# `up --no-deps` upgrades a service whose dependency is stopped.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  app: {image: bb, command: 'serve v${VERSION:-1}', depends_on: [db]}
END
compose up -d
compose stop db
VERSION=2 compose up -d --no-deps app
reaches app 127.0.0.1 v2
running
