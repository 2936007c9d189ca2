# shellcheck shell=bash
# A service resolves and pings its own name and alias as soon as it starts.
# Report: https://github.com/docker/cli/issues/3115
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: sh -c 'ping -c1 app && ping -c1 alias', networks: {test: {aliases: [alias]}}}
networks: {test: }
END
exit_code up --exit-code-from app
