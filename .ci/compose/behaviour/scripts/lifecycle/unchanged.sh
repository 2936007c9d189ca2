# shellcheck shell=bash
# A second `up` touches nothing.
# Report: https://github.com/docker/compose/issues/9600
# Report: https://github.com/docker/compose/issues/10259
cat >compose.yaml <<'END'
services:
  one: {image: bb, command: serve, depends_on: [two], environment: {A: a, B: b}}
  two: {image: bb, command: serve, restart: always, expose: [80]}
END
compose up -d
mark one two
compose up -d
changes
