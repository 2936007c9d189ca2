# shellcheck shell=bash
# A second project cannot take a published port.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: 'serve v${VERSION:-1}', ports: ['127.0.0.1:8105:80']}
END
compose up -d
use "$PROJECT-2"
VERSION=2 compose up -d
published 8105 v1
