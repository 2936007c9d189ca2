# shellcheck shell=bash
# An upgrade to a command that does not exist fails.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: '${PROGRAM:-serve}'}
END
compose up -d
PROGRAM=absent compose up -d
running
