# shellcheck shell=bash
# A running service that is given a profile keeps running.
# Report: https://github.com/docker/compose/issues/8432
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve}
  tool: {image: bb, command: serve}
END
compose up -d
mark app tool
sed -i 's/tool: {/&profiles: [tools], /' compose.yaml
compose up -d --remove-orphans
changes
