# shellcheck shell=bash
# `run` publishes the service's ports only with `--service-ports`, and others with `-p`.
# Report: https://github.com/containers/podman-compose/issues/1276
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve, ports: ['8106:80']}
END
compose run -d -p 8107:80 web serve flag
published 8107 flag
probe 8106
compose run -d --service-ports web serve service
published 8106 service
compose down --remove-orphans
probe 8107
