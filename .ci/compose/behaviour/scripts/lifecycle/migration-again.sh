# shellcheck shell=bash
# Each `up` runs a migration again, and leaves the service that waits for it alone.
cat >compose.yaml <<'END'
services:
  migrate: {image: bb, command: sh -c 'echo run >>/data/runs', volumes: [data:/data]}
  app: {image: bb, command: serve, volumes: [data:/data], depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: }
END
compose up -d
mark app
compose up -d
inside app 'cat /data/runs'
changes
