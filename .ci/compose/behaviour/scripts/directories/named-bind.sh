# shellcheck shell=bash
# A named volume whose options bind a directory is that directory, and `down -v` keeps its files.
# Report: https://github.com/containers/podman-compose/issues/1185
mkdir data
echo old >data/rows
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [data:/data]}
volumes:
  data: {driver: local, driver_opts: {type: none, o: bind, device: '${PWD}/data'}}
END
compose up -d
inside app 'echo new >>/data/rows'
compose down -v
host cat data/rows
