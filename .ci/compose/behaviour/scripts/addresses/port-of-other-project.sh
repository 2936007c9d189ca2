# shellcheck shell=bash
# Another project reaches a service at its published port, but not at its own address.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve web, ports: ['8133:80'], networks: [own]}
networks: {own: }
END
compose up -d
published 8133 web
addresses=$(shell web "ip -4 address | awk -F '[ /]+' '/global/ {print \$3}'")
use "$PROJECT-2"
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve app}
  near: {image: bb, command: serve near}
END
compose up -d
reaches app near near
gateway=$(shell app "ip route | awk '/default/ {print \$3}'")
record 'published port' shell app "timeout 5 wget -qO- $gateway:8133"
record 'own addresses' shell app "for address in $(xargs <<<"$addresses"); do timeout 2 wget -qO- \$address; done; echo tried"
