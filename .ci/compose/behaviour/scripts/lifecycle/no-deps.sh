# shellcheck shell=bash
# `--no-deps` does not count as a change of the service.
# Report: https://github.com/docker/compose/issues/12069
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  app: {image: bb, command: serve, depends_on: [db]}
END
compose up -d
mark db app
compose up -d --no-deps app
compose up -d
changes
