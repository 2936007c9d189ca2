# shellcheck shell=bash
# An address that was resolved once works after the service has restarted.
# Report: https://github.com/medic/cht-core/issues/8205
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve app}
  proxy: {image: bb, command: serve}
END
compose up -d
resolve_once proxy app
compose restart app
still_reaches proxy app
compose stop app
compose start app
still_reaches proxy app
