# shellcheck shell=bash
# Ctrl-C ends an attached `up`, and stops the services.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, environment: {ON_START: echo serving}}
END
timeout --foreground "$TIMEOUT" "${COMPOSE[@]}" up &>log &
await grep '| serving' log
kill -INT $!
wait
running
