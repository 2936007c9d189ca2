# shellcheck shell=bash
# A service with a volume gets a directory as well.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
compose up -d
shell db 'echo precious >/data/rows'
sed -i 's|data:/data|&, ./dumps:/dumps|' compose.yaml
compose up -d
inside db 'cp /data/rows /dumps'
host cat dumps/rows
