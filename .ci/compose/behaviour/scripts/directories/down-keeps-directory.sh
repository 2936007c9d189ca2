# shellcheck shell=bash
# `down -v` deletes a named volume, but not a mounted directory.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [./pgdata:/db, cache:/cache]}
volumes: {cache: }
END
compose up -d
ready db
shell db 'echo precious | tee /db/rows >/cache/rows'
compose down -v
host cat pgdata/rows
compose up -d
ready db
inside db 'find /db /cache -type f'
