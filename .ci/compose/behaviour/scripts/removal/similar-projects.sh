# shellcheck shell=bash
# Projects whose names differ only in `_` and `-` share nothing.
# Report: https://github.com/docker/compose/issues/2923
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
use api_backend
compose up -d
mark db
shell db 'touch /data/first'
use api-backend
compose up -d
inside db 'ls /data'
compose down -v
use api_backend
changes
inside db 'ls /data'
