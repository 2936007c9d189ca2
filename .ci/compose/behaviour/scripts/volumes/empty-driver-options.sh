# shellcheck shell=bash
# Options of a volume may be empty, as they are when their variables are unset.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [one:/a, two:/b]}
volumes: {one: {driver_opts: {}}, two: {driver_opts: {type: '', o: '', device: ''}}}
END
compose up -d
inside db 'touch /a/rows /b/rows'
