# shellcheck shell=bash
# `--exit-code-from` returns the code of the tests, shows their output, and stops their database.
# Report: https://github.com/docker/cli/issues/3672
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, profiles: [test]}
  tests: {image: bb, command: 'sh -c "echo result $$((6 * 7)); exit ${CODE}"', depends_on: [db], profiles: [test]}
END
export COMPOSE_PROFILES=test CODE=3
exit_code up --exit-code-from tests
running
CODE=0 compose up --exit-code-from tests
grep -o 'result 42' ~/messages
running
