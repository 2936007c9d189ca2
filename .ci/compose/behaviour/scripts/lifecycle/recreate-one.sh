# shellcheck shell=bash
# Recreating a service leaves its dependencies alone.
# Report: https://github.com/docker/compose/issues/1397
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  web: {image: bb, command: serve, links: [db]}
END
compose up -d
mark db web
compose up -d --force-recreate web
changes
