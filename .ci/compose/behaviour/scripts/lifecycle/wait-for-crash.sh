# shellcheck shell=bash
# `up --wait` fails each time for a service that exits with an error.
# Report: https://github.com/Glyndor/podup/issues/686
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: sh -c 'exit 7', healthcheck: {test: 'false', interval: 1s}}
END
compose up --wait
compose up --wait
