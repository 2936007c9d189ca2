# shellcheck shell=bash
# The address of a `container_name` in a declared network outlives the container.
# Report: https://github.com/open-nvr/open-nvr/issues/256
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: 'serve v${VERSION:-1}', container_name: nvr_core, networks: [inner]}
  proxy: {image: bb, command: serve, networks: [inner]}
networks: {inner: }
END
compose up -d
resolve_once proxy nvr_core
VERSION=2 compose up -d
still_reaches proxy v2
