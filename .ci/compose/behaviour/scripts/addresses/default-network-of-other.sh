# shellcheck shell=bash
# A project joins another one's default network by its generated name.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db}
END
compose up -d
use "$PROJECT-2"
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, networks: [other]}
networks: {other: {name: default-network-of-other_default, external: true}}
END
compose up -d
reaches app db db
