# shellcheck shell=bash
# A port without a host port gets a free one, even if another service publishes its number.
cat >compose.yaml <<'END'
services:
  fixed: {image: bb, command: serve fixed, ports: ['80:80']}
  free: {image: bb, command: serve free, ports: ['80']}
  both: {image: bb, command: serve both, ports: ['80', '8104:80']}
END
compose up -d
published 80 fixed
published 8104 both
address=$(plain port free 80)
await prints free get "${address##*:}"
echo 'the free port answers'
