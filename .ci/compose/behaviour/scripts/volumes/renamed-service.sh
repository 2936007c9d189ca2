# shellcheck shell=bash
# A renamed service keeps its volume and its port.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data], ports: ['8101:80']}
volumes: {data: }
END
compose up -d
shell db 'echo precious >/data/rows'
sed -i s/db:/postgres:/ compose.yaml
compose up -d --remove-orphans
running
inside postgres 'cat /data/rows'
published 8101 hello
