# shellcheck shell=bash
# A service in only an internal network reaches nothing outside it, and its ports are not published.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db, networks: [back], ports: ['8131:80']}
  app: {image: bb, command: serve app, networks: [back, front]}
  other: {image: bb, command: serve other, ports: ['8132:80']}
networks: {back: {internal: true}, front: }
END
compose up -d
reaches app db db
reaches db app app
published 8132 other
probe 8131
server=$(ip -4 address show scope global | awk -F '[ /]+' '/inet/ {print $3; exit}')
for service in db app; do
    record "from $service to a published port" shell $service "timeout 3 wget -qO- $server:8132 || echo unreachable"
done
