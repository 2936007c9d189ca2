# shellcheck shell=bash
# A single mounted file, such as an SQLite database, is writable and keeps its content.
echo old >app.db
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./app.db:/app.db]}
END
compose up -d
inside app 'echo new >>/app.db'
compose up -d --force-recreate
inside app 'cat /app.db'
host cat app.db
