# shellcheck shell=bash
# `down -v` keeps a volume that another project uses.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: {name: common-rows}}
END
compose up -d
shell db 'echo precious >/data/rows'
use "$PROJECT-2"
compose up -d
compose -f compose.yaml -p "$PROJECT" down -v
inside db 'cat /data/rows'
