# shellcheck shell=bash
# A service is reachable before it is healthy, so that two services can check each other.
cat >compose.yaml <<'END'
services:
  a: {image: bb, command: serve, healthcheck: {test: wget -qO- b, interval: 1s, retries: 60}}
  b: {image: bb, command: serve, healthcheck: {test: wget -qO- a, interval: 1s, retries: 60}}
END
compose up --wait
