# shellcheck shell=bash
# A new volume gets the image's files once, unless it has `nocopy`.
# Report: https://github.com/docker/compose/issues/2127
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [filled:/seed]}
  bare: {image: bb, command: serve, volumes: ['empty:/seed:nocopy']}
volumes: {filled: , empty: }
END
compose up -d
inside bare 'ls /seed'
inside app 'cat /seed/file; echo changed >/seed/file'
compose up -d --force-recreate app
inside app 'cat /seed/file'
