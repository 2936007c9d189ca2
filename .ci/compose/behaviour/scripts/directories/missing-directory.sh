# shellcheck shell=bash
# A missing directory is created with its parents.
# Report: https://github.com/Glyndor/podup/issues/730
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./var/data:/data]}
END
compose up -d
host stat -c '%F %U %a' var/data
