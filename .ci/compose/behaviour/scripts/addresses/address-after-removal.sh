# shellcheck shell=bash
# An address that was resolved once works after the service was removed and created again.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: 'serve v${VERSION:-1}'}
  proxy: {image: bb, command: serve}
END
compose up -d
resolve_once proxy app
compose down app
VERSION=2 compose up -d
still_reaches proxy v2
