# shellcheck shell=bash
# A named volume outlives `down`, and the container's own files do not.
# Report: https://github.com/docker/docs/issues/12891
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
compose up -d
mark db
shell db 'echo precious >/data/rows'
compose down
compose up -d
changes
inside db 'cat /data/rows'
