# shellcheck shell=bash
# `restart` and `up --no-recreate` ignore a changed file.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: 'serve v${VERSION:-1}'}
END
compose up -d
export VERSION=2
compose restart
compose up -d --no-recreate
ready app
inside app 'wget -qO- 127.0.0.1'
