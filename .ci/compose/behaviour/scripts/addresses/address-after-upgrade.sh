# shellcheck shell=bash
# An address that was resolved once leads to the new version.
# Report: https://github.com/NginxProxyManager/nginx-proxy-manager/issues/5602
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: 'serve v${VERSION:-1}'}
  proxy: {image: bb, command: serve}
END
compose up -d
resolve_once proxy app
VERSION=2 compose up -d
still_reaches proxy v2
