# shellcheck shell=bash
# `down` with only a project's name removes the services of all files and profiles.
# Report: https://github.com/docker/compose/issues/11793
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
  tool: {image: bb, command: serve, profiles: [tools]}
END
compose --profile tools up -d
compose -p "$PROJECT" down
COMPOSE_PROFILES=tools existing
