# shellcheck shell=bash
# Services without a common network do not reach each other, by name or by address.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db, networks: [back]}
  app: {image: bb, command: serve app, networks: [front, back]}
  proxy: {image: bb, command: serve, networks: [front]}
networks: {front: , back: }
END
compose up -d
reaches proxy app app
resolve_once app db
inside proxy 'timeout 3 wget -qO- db || echo unreachable'
record 'by address' shell proxy "timeout 3 wget -qO- $(shell app 'cat /tmp/address') || echo unreachable"
