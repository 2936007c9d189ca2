# shellcheck shell=bash
# `run` uses the image that was built last, while the service keeps its own.
printf 'FROM bb\nCOPY version /\n' >Dockerfile
echo one >version
cat >compose.yaml <<'END'
services:
  web: {build: ., command: serve}
END
compose up -d
echo two >version
plain run --rm --build web cat /version | tail -n 1
echo three >version
compose build
output run --rm web cat /version
inside web 'cat /version'
