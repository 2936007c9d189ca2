# shellcheck shell=bash
# A program can listen on the address of its service's name, as Kafka is often told to.
cat >compose.yaml <<'END'
services:
  broker: {image: bb, command: serve}
  client: {image: bb, command: serve}
END
compose up -d
resolve_once broker broker
inside broker 'sed s/:80/:9092/ /tmp/address | xargs httpd -h /seed -p'
reaches client broker:9092/file 'from the image'
