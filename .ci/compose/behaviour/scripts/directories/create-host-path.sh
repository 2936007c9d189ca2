# shellcheck shell=bash
# With `create_host_path: false`, a missing directory is an error.
# Report: https://github.com/containers/podman-compose/issues/1275
# Report: https://github.com/docker/compose/issues/13602
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [{type: bind, source: ./data, target: /data, bind: {create_host_path: false}}]}
END
compose up -d
host ls
