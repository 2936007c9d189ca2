# shellcheck shell=bash
# A published port follows the service through a change, `stop`, `start` and `down`.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: 'serve v${VERSION:-1}', ports: ['810${VERSION:-2}:80']}
END
compose up -d
published 8102 v1
VERSION=3 compose up -d
published 8103 v3
probe 8102
compose stop
probe 8103
compose start
published 8103 v3
compose down
probe 8103
