# shellcheck shell=bash
# `run` shares the service's named volumes, but not its anonymous ones.
# Report: https://github.com/docker/compose/issues/2912
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/named, /anonymous]}
volumes: {data: }
END
compose up -d
shell db 'touch /named/rows /anonymous/rows'
output run --rm db find /named /anonymous -type f
inside db 'find /named /anonymous -type f'
