# shellcheck shell=bash
# The service `b-c` of the project `a` is not the service `c` of the project `a-b`.
cat >compose.yaml <<'END'
services:
  b-c: {image: bb, command: serve, container_name: joined-first}
END
cat >other.yaml <<'END'
services:
  c: {image: bb, command: serve, container_name: joined-second}
END
use a
compose up -d
mark b-c
use a-b
compose -f other.yaml up -d
compose -f other.yaml down
use a
changes
