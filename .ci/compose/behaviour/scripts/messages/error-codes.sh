# shellcheck shell=bash
# Records the exact exit codes of errors. Other scripts record only that a command fails.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: absent}
END
exit_code up -d
exit_code up -d unknown
exit_code up --unknown
exit_code -f unknown.yaml up -d
