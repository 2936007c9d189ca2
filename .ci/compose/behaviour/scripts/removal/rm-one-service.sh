# shellcheck shell=bash
# `rm SERVICE` keeps the service's stopped dependencies with their files.
# Report: https://github.com/docker-archive/compose-cli/issues/1572
# Report: https://github.com/docker/compose/issues/8359
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  app: {image: bb, command: serve, depends_on: [db]}
END
compose up -d
mark db app
compose stop
compose rm -f app
existing
compose up -d
changes
