# shellcheck shell=bash
# A project whose directory is moved between `down` and `up` keeps its data.
mkdir old
cd old || exit
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [./data:/data]}
END
use "$PROJECT"
compose up -d
shell db 'echo precious >/data/rows'
compose down
cd .. && mv old new && cd new || exit
compose up -d
inside db 'cat /data/rows'
