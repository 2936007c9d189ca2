# shellcheck shell=bash
# A service may publish WireGuard's port.
cat >compose.yaml <<'END'
services:
  vpn: {image: bb, command: serve, ports: ['51820:51820/udp']}
END
compose up -d
output port --protocol udp vpn 51820
