# shellcheck shell=bash
# A service still resolves and reaches its database while `down` stops it.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve saved}
  app: {image: bb, command: serve, depends_on: [db], volumes: [./log:/log], environment: {ON_STOP: sleep 2; wget -qO /log/result db}}
END
compose up -d
ready db app
compose -p "$PROJECT" down
host cat log/result
