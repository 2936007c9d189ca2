# shellcheck shell=bash
# A failed health check is called that.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, healthcheck: {test: 'echo error $$((6 * 7)); false', interval: 1s, retries: 1}}
END
use failed-check
compose up --wait --wait-timeout 15
if grep -qE 'unhealthy|health check' ~/messages; then echo 'the error names the check'; fi
if grep -q 'error 42' ~/messages; then echo 'the error has the output of the check'; fi
