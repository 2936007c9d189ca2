# shellcheck shell=bash
# `wait` waits for all the services that it names, and passes on their exit code.
# Report: https://github.com/docker/compose/issues/12063
cat >compose.yaml <<'END'
services:
  first: {image: bb, command: sh -c 'sleep 10; exit 5'}
  second: {image: bb, command: sh -c 'sleep 13; touch /log/done; exit 5', volumes: [./log:/log]}
END
compose up -d
exit_code wait first second
host ls log
