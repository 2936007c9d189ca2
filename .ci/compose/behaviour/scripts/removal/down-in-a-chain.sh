# shellcheck shell=bash
# `down SERVICE` keeps what the service depends on.
# Report: https://github.com/docker/compose/issues/11287
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  app: {image: bb, command: serve, depends_on: [db]}
  proxy: {image: bb, command: serve, depends_on: [app]}
END
compose up -d
compose down app
existing
