# shellcheck shell=bash
# `rm` skips running services unless it has `-s`, and `-v` deletes only anonymous volumes.
# Report: https://github.com/docker/compose/issues/2838
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/named, /anonymous, ./directory:/directory]}
volumes: {data: }
END
compose up -d
shell db 'touch /named/a /anonymous/a /directory/a'
compose rm -fv
running
compose rm -fsv
existing
compose up -d
inside db 'find /named /anonymous /directory -type f'
