# shellcheck shell=bash
# An anonymous volume keeps its data when the image changes.
# Report: https://github.com/docker-archive/compose-cli/issues/1815
echo 'FROM bb' >Dockerfile
cat >compose.yaml <<'END'
services:
  db: {build: ., command: serve, volumes: [/data]}
END
compose up -d
mark db
shell db 'echo precious >/data/rows'
echo 'ENV RELEASE=2' >>Dockerfile
compose up -d --build
changes
inside db 'cat /data/rows'
