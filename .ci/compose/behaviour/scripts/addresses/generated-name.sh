# shellcheck shell=bash
# A service resolves by its name, by its container's generated name and by a link.
# Report: https://github.com/docker/compose/issues/2248
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve web}
  client: {image: bb, command: serve, links: ['web:site']}
END
compose up -d
for name in web site "$PROJECT-web-1"; do reaches client "$name" web; done
