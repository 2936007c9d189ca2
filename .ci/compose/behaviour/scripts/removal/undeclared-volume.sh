# shellcheck shell=bash
# `down -v` keeps a volume that the file no longer declares.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [old:/data]}
volumes: {old: }
END
compose up -d
sed -i s/old/new/ compose.yaml
compose up -d
compose down -v
volume "$PROJECT"_{old,new}
