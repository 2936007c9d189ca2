# shellcheck shell=bash
# The services of another file of the project go only with `--remove-orphans`, and their volumes stay.
# Report: https://github.com/docker/compose/issues/11486
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
END
cat >extra.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
compose -f extra.yaml up -d
compose up -d
COMPOSE_FILE=compose.yaml:extra.yaml running
compose down -v
COMPOSE_FILE=compose.yaml:extra.yaml running
compose down -v --remove-orphans
COMPOSE_FILE=compose.yaml:extra.yaml running
volume "${PROJECT}_data"
