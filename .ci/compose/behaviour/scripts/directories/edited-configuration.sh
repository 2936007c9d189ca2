# shellcheck shell=bash
# An edited read-only file is in effect after `restart`, and after `up`.
echo one >app.conf
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: ['./app.conf:/app.conf:ro']}
END
compose up -d
ready app
echo two >app.conf
compose restart
inside app 'cat /app.conf'
echo three >app.conf
compose up -d
inside app 'cat /app.conf'
