# shellcheck shell=bash
# A volume that only the image declares keeps its data when the container is recreated.
# Report: https://github.com/docker/compose/issues/2912
printf 'FROM bb\nVOLUME /data\n' >Dockerfile
cat >compose.yaml <<'END'
services:
  db: {build: ., command: serve}
END
compose up -d
shell db 'echo precious >/data/rows'
compose up -d --force-recreate
inside db 'cat /data/rows'
