# shellcheck shell=bash
# `depends_on.restart` restarts a service when its dependency is restarted or recreated.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: 'serve v${VERSION:-1}'}
  proxy: {image: bb, command: serve, depends_on: {app: {condition: service_started, restart: true}}}
  worker: {image: bb, command: serve, depends_on: [app]}
END
compose up -d
mark app proxy worker
compose restart app
changes
mark app proxy worker
VERSION=2 compose up -d
changes
