# shellcheck shell=bash
# A service changes to a new volume that a new service shares, and back.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: ['${VOLUME:-old}:/data']}
  backup: {image: bb, command: serve, volumes: [new:/data]}
volumes: {old: , new: }
END
compose up -d db
shell db 'touch /data/old'
VOLUME=new compose up -d
shell db 'touch /data/new'
inside backup 'ls /data'
compose up -d
inside db 'ls /data'
