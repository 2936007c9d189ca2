# shellcheck shell=bash
# A paused service does not answer, resumes where it was, and can be stopped.
# Report: https://github.com/docker/compose/issues/4494
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, ports: ['8109:80']}
END
compose up -d
mark app
compose pause
record paused listed --status paused
probe 8109
compose unpause
published 8109 hello
changes
compose pause
compose stop
record exited listed --status exited
