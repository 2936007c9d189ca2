# shellcheck shell=bash
# A service whose health check has begun to fail still answers on its name and its published port.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve, ports: ['8114:80'], healthcheck: {test: test ! -e /broken, interval: 1s, retries: 2}}
  client: {image: bb, command: serve}
END
is_unhealthy() { plain ps | grep -qE '[ (]unhealthy'; }
compose up --wait
published 8114 hello
shell web 'touch /broken'
await is_unhealthy
await shell client 'wget -qO- web && echo >>/count && grep -c "" /count | grep -x 10'
probe 8114
