# shellcheck shell=bash
# A service that its policy restarts keeps its files.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, restart: always, environment: {ON_START: echo start >>/starts}}
END
compose up -d
ready app
shell app 'kill 1'
await prints 2 shell app 'grep -c start /starts'
running
