# shellcheck shell=bash
# A new service whose name differs only in `_` and `-` does not take over another one's container or data.
cat >compose.yaml <<'END'
services:
  my_db: {image: bb, command: serve first, volumes: [/data]}
END
compose up -d
mark my_db
shell my_db 'touch /data/first'
echo '  my-db: {image: bb, command: serve second, volumes: [/data]}' >>compose.yaml
compose up -d
changes
inside my_db 'ls /data'
inside my-db 'ls /data'
reaches my_db my-db second
reaches my-db my_db first
