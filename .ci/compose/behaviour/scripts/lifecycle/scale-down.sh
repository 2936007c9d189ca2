# shellcheck shell=bash
# `exec` works after a service was scaled up and down.
# Report: https://github.com/docker/compose/issues/10761
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
END
for count in 3 1; do
    compose up -d --scale app=$count
    plain ps -q | wc -l
done
inside app 'echo here'
