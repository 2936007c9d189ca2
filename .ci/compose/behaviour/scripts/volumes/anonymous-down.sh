# shellcheck shell=bash
# After `down`, a service gets a new anonymous volume.
# Report: https://github.com/docker/compose/issues/7444
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [/data]}
END
compose up -d
shell db 'touch /data/rows'
compose down
compose up -d
inside db 'ls /data'
