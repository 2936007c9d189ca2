# shellcheck shell=bash
# `run` overrides the user, directory and entry point, and ignores the restart policy.
cat >compose.yaml <<'END'
services:
  tool: {image: bb, entrypoint: [echo, entry], command: [default], restart: always, profiles: [tools]}
END
output run --rm tool
output run --rm tool given
output run --rm --entrypoint echo tool
output run --rm -u user -w /seed --entrypoint sh tool -c 'id -u; pwd'
