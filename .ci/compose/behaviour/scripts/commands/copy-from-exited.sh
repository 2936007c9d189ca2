# shellcheck shell=bash
# `cp` fetches the results of a service that has exited.
# Report: https://github.com/docker/compose/issues/8467
cat >compose.yaml <<'END'
services:
  tests: {image: bb, command: sh -c 'echo passed >/results'}
END
compose up
compose cp tests:/results .
host cat results
