# shellcheck shell=bash
# `up` and `start` run a completed service again.
cat >compose.yaml <<'END'
services:
  seed: {image: bb, command: sh -c 'echo run >>/log/runs', volumes: [./log:/log]}
END
has_run() { prints "$1" grep -c run log/runs && prints seed listed --status exited; }
compose up -d
await has_run 1
compose up -d
await has_run 2
compose start
await has_run 3
