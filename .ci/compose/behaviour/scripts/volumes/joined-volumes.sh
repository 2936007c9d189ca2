# shellcheck shell=bash
# A new service mounts the volumes of three others.
cat >compose.yaml <<'END'
volumes: {one: , two: , three: }
services:
  a: {image: bb, command: serve, volumes: [one:/data]}
  b: {image: bb, command: serve, volumes: [two:/data]}
  c: {image: bb, command: serve, volumes: [three:/data]}
END
compose up -d
mark a b c
for service in a b c; do shell $service "echo $service >/data/rows"; done
echo '  backup: {image: bb, command: serve, volumes: [one:/a, two:/b, three:/c]}' >>compose.yaml
compose up -d
inside backup 'cat /a/rows /b/rows /c/rows'
changes
