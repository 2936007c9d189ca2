# shellcheck shell=bash
# Addresses stay valid in a project of more than 254 services.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: 'serve v${VERSION:-1}'}
  proxy: {image: bb, command: serve}
END
printf '  idle%s: {image: bb, command: serve, scale: 0}\n' {1..260} >>compose.yaml
compose up -d
resolve_once proxy web
VERSION=2 compose up -d
still_reaches proxy v2
