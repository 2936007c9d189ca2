# shellcheck shell=bash
# `cp` copies files and directories in both directions, and into every replica.
mkdir -p site/css
echo style >site/css/main
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve, scale: 2}
END
compose up -d
compose cp site web:/tmp
compose cp site/. web:/seed
for index in 1 2; do output exec -T --index $index web cat /tmp/site/css/main /seed/css/main; done
compose cp web:/seed/file copied
host cat copied
compose cp web:/absent .
