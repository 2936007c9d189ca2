# shellcheck shell=bash
# A new service that mounts the parent of a database's directory sees its files, and does not disturb it.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [./data/db:/db]}
END
compose up -d
mark db
shell db 'echo precious >/db/rows'
echo '  backup: {image: bb, command: serve, volumes: [./data:/backup]}' >>compose.yaml
compose up -d
inside backup 'cat /backup/db/rows'
sed -i /backup/d compose.yaml
compose up -d --remove-orphans
changes
inside db 'cat /db/rows'
