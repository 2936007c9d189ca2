# shellcheck shell=bash
# `--renew-anon-volumes` gives a recreated service the image's files again.
# Report: https://github.com/docker/compose/issues/4337
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [/seed]}
END
compose up -d
shell app 'echo changed >/seed/file'
compose up -d --force-recreate --renew-anon-volumes
inside app 'cat /seed/file'
