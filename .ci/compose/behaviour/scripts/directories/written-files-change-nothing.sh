# shellcheck shell=bash
# Files that a service wrote are no reason to recreate it.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./data:/data]}
END
compose up -d
mark app
shell app 'echo row >/data/rows'
compose up -d
changes
