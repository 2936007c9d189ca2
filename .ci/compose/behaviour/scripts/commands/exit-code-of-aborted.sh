# shellcheck shell=bash
# A service that is stopped because another one exited does not count as successful.
# Report: https://github.com/docker/compose/issues/11712
# Report: https://github.com/docker/compose/issues/5966
cat >compose.yaml <<'END'
services:
  long: {image: bb, init: true, command: sleep 600}
  short: {image: bb, command: sleep 2, depends_on: [long]}
END
exit_code up --exit-code-from long
