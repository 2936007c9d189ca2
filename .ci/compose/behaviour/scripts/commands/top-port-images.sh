# shellcheck shell=bash
# `top`, `port` and `images` describe the running services.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve, ports: ['8110:80', '127.0.0.1:8111:81']}
END
compose up -d
ready web
plain top | grep -o 'httpd -p 80' | uniq
output port web 80
output port web 81
compose port web 82
plain images | grep -ow bb
plain images -q | wc -l
