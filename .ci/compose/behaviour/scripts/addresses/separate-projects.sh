# shellcheck shell=bash
# Projects that declare no network do not reach each other.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve db}
END
compose up -d
resolve_once db db
address=$(shell db 'cat /tmp/address')
use "$PROJECT-2"
sed -i s/db/app/g compose.yaml
compose up -d
inside app 'timeout 3 wget -qO- db || echo unreachable'
record 'by address' shell app "timeout 3 wget -qO- $address || echo unreachable"
