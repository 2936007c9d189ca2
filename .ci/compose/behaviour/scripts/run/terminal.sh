# shellcheck shell=bash
# `run` has a terminal if its caller has one, except with `-T`.
cat >compose.yaml <<'END'
services:
  tool: {image: bb, command: serve}
END
for flag in --rm -T; do
    timeout "$TIMEOUT" script -qec "${COMPOSE[*]@Q} run $flag tool sh -c 'test -t 0 && test -t 1'" /dev/null >&2
    echo "run $flag: exit code $?"
done
