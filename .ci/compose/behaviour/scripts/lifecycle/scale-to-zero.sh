# shellcheck shell=bash
# `--scale` accepts zero, and holds only until the next `up`.
# Report: https://github.com/docker/compose/issues/8442
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
  worker: {image: bb, command: serve}
END
compose up -d --scale worker=0
running
compose up -d
running
