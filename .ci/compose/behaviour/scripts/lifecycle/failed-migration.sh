# shellcheck shell=bash
# A failed migration keeps the application from starting, and the database keeps running.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve}
  migrate: {image: bb, command: 'false', depends_on: [db]}
  app: {image: bb, command: serve, depends_on: {migrate: {condition: service_completed_successfully}}}
END
compose up -d
running
