# shellcheck shell=bash
# A note appears once, and names only flags that the command has.
cat >compose.yaml <<'END'
version: '3'
services:
  a: {image: bb, command: serve, logging: {driver: json-file}, volumes: ['./data:/data:z'], ports: ['8113:80']}
  b: {image: bb, command: serve, logging: {driver: json-file}, volumes: ['./data:/data:z']}
  old: {image: bb, command: serve}
END
for _ in 1 2; do
    compose up -d
    grep -iE '^compose.yaml:|note:|warn' ~/messages | sed -E 's/^compose.yaml[:0-9]+//' | sort | uniq -d
    grep -oE -- ' --[a-z-]+' ~/messages | while read -r flag; do
        plain up --help | grep -qe "$flag" || echo "unknown flag $flag"
    done
    sed -i /old:/d compose.yaml
done
