# shellcheck shell=bash
# The services and volumes of an inactive profile are not orphans.
# Report: https://github.com/docker/compose/issues/13027
cat >compose.yaml <<'END'
services:
  a: {image: bb, command: serve, profiles: [a]}
  b: {image: bb, command: serve, profiles: [b], volumes: [data:/data]}
volumes: {data: }
END
compose --profile a --profile b up -d
compose --profile a down -v --remove-orphans
COMPOSE_PROFILES=a,b running
volume "${PROJECT}_data"
