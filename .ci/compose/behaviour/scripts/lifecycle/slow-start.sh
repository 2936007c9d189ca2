# shellcheck shell=bash
# A first start may take longer than the health check needs to fail.
cat >compose.yaml <<'END'
services:
  db:
    image: bb
    command: serve
    volumes: [data:/data]
    environment: {ON_START: echo start >>/data/log; sleep 15}
    healthcheck: {test: wget -qO- 127.0.0.1, interval: 1s}
volumes: {data: }
END
compose up -d
ready db
inside db 'cat /data/log'
