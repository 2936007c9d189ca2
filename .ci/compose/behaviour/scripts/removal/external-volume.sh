# shellcheck shell=bash
# `down -v` deletes a volume that has its own name, unless it is external.
# Report: https://github.com/docker/compose/issues/8355
engine volume create external-rows
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [one:/a, two:/b]}
volumes: {one: {name: external-rows, external: true}, two: {name: own-rows}}
END
compose up -d
compose down -v
volume external-rows own-rows
