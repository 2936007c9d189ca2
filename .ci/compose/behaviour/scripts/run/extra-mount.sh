# shellcheck shell=bash
# `run -v` backs up a volume to a directory.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
compose up -d
shell db 'echo precious >/data/rows'
compose run --rm -v ./backup:/backup db cp /data/rows /backup
host cat backup/rows
