# shellcheck shell=bash
# What `run` writes before the first `up` is there afterwards.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data, ./keys:/keys]}
volumes: {data: }
END
compose run --rm db touch /data/schema /keys/key
compose up -d
inside db 'find /data /keys -type f'
