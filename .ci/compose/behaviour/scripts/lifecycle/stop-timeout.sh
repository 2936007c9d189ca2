# shellcheck shell=bash
# `stop -t` overrides `stop_grace_period`.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, stop_grace_period: 1m, volumes: [./log:/log], environment: {ON_STOP: sleep 20; touch /log/saved}}
END
compose up -d
ready db
compose stop -t 1
host ls log
