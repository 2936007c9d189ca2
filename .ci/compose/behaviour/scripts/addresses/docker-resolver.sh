# shellcheck shell=bash
# 127.0.0.11 answers DNS queries, as many Nginx configurations expect.
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve app}
  proxy: {image: bb, command: serve}
END
compose up -d
await shell proxy 'nslookup -type=a app. 127.0.0.11 | sed -n "/^Name/,\$ s/^Address: //p" | grep . >/tmp/address'
still_reaches proxy app
