# shellcheck shell=bash
# `down -v` deletes volumes even when no container is left, and may be repeated.
# Report: https://github.com/docker/cli/issues/3061
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
compose up -d
compose down
volume "${PROJECT}_data"
compose down -v
volume "${PROJECT}_data"
compose down -v
