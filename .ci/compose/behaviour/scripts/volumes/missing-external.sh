# shellcheck shell=bash
# A missing external volume is refused before anything stops.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
END
compose up -d
mark db
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [absent:/data]}
volumes: {absent: {external: true}}
END
compose up -d
changes
