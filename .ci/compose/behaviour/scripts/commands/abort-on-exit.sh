# shellcheck shell=bash
# `--abort-on-container-exit` returns the code of the first service that exits, and stops the others.
# Report: https://github.com/docker/compose/issues/9778
cat >compose.yaml <<'END'
services:
  safe: {image: bb, command: serve}
  failure: {image: bb, command: sh -c 'sleep 1; exit 42', depends_on: [safe]}
END
exit_code up --abort-on-container-exit
running
existing
compose up -d --abort-on-container-exit
