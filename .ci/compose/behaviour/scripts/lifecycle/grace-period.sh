# shellcheck shell=bash
# `restart` waits for `stop_grace_period`, beyond the default of ten seconds.
# Report: https://github.com/docker/compose/issues/10670
# Report: https://github.com/containers/podman-compose/issues/154
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, stop_grace_period: 1m, environment: {ON_STOP: test -e /saved || sleep 12; touch /saved}}
END
compose up -d
ready db
compose restart
inside db 'ls /saved'
