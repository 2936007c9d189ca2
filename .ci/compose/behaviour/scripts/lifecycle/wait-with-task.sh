# shellcheck shell=bash
# `up --wait` accepts a completed service that another one waits for.
# Report: https://github.com/docker/compose/issues/10596
cat >compose.yaml <<'END'
services:
  init: {image: bb, command: touch /data/schema, volumes: [data:/data]}
  app: {image: bb, command: serve, volumes: [data:/data], depends_on: {init: {condition: service_completed_successfully}}}
volumes: {data: }
END
compose up --wait
inside app 'ls /data'
running
