# shellcheck shell=bash
# `run` passes on its input and its exit code, and keeps the output streams apart.
# Report: https://github.com/docker/compose/issues/1313
# Report: https://github.com/docker/compose/issues/4599
cat >compose.yaml <<'END'
services:
  tool: {image: bb, command: serve}
END
seq 100000 | output run --rm -T tool md5sum
output run --rm tool sh -c 'echo out; echo error >&2; exit 42'
