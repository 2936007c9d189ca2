# shellcheck shell=bash
# `on-failure:2` starts a service three times.
cat >compose.yaml <<'END'
services:
  app:
    image: bb
    restart: on-failure:2
    volumes: [./log:/log]
    command: sh -c 'echo start >>/log/starts; until test -e /log/fail; do sleep 0.2; done; exit 1'
END
compose up -d
touch log/fail
await prints 3 grep -c start log/starts
await prints app listed --status exited
host cat log/starts
