# shellcheck shell=bash
# A relative path starts at the Compose file, and may lead out of its directory.
# Report: https://github.com/containers/podman-compose/issues/1221
mkdir .devcontainer
cat >.devcontainer/compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [..:/work]}
END
use "$PROJECT"
export COMPOSE_FILE=$PWD/.devcontainer/compose.yaml
compose up -d
inside app 'touch /work/built'
host ls -A
