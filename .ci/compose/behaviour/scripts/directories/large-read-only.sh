# shellcheck shell=bash
# Read-only files and directories may be large.
mkdir public
seq 900000 | tee dump.sql >public/bundle.js
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: ['./public:/public:ro', './dump.sql:/dump.sql:ro']}
END
compose up -d
inside app 'md5sum /dump.sql /public/bundle.js'
inside app 'echo x | tee /dump.sql >/dev/null'
inside app 'touch /public/new'
