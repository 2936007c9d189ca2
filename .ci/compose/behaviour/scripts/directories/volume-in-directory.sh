# shellcheck shell=bash
# An anonymous volume inside a mounted directory has the image's files, as is usual for node_modules.
# Report: https://github.com/containers/podman-compose/issues/207
printf 'FROM bb\nRUN mkdir -p /app/modules && echo installed >/app/modules/library\n' >Dockerfile
mkdir server
echo code >server/main
cat >compose.yaml <<'END'
services:
  app: {build: ., command: serve, volumes: [/app/modules, ./server:/app]}
END
compose up -d
inside app 'cat /app/main /app/modules/library'
host find server -type f
