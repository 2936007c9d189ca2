# shellcheck shell=bash
# `exec` passes on its input and its exit code.
# Report: https://github.com/docker/compose/issues/5578
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, stdin_open: true}
END
compose up -d
ready app
echo test | output exec -T app cat -
output exec -T -u user -w /seed -e WORD=flag app sh -c 'id -u; pwd; env | grep WORD; exit 9'
