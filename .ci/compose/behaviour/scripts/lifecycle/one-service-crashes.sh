# shellcheck shell=bash
# A service that crashes at its first start does not take the others down.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve}
  broken: {image: bb, command: 'false'}
END
plain up -d >&2
await prints web listed --status running
existing
