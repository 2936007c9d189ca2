# shellcheck shell=bash
# A changed service is recreated without those that depend on it.
# Report: https://github.com/docker/compose/issues/6589
# Report: https://github.com/docker/compose/issues/10308
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: 'serve v${VERSION:-1}'}
  app: {image: bb, command: serve, depends_on: [db]}
END
compose up -d
mark db app
VERSION=2 compose up -d
changes
