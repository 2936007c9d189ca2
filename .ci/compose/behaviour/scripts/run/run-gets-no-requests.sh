# shellcheck shell=bash
# A one-off container does not answer for its service's name.
cat >compose.yaml <<'END'
services:
  web: {image: bb, command: serve service}
  client: {image: bb, command: serve}
END
compose up -d
compose run -d web serve one-off
reaches client web service
inside client 'yes web | head -n 20 | xargs -n 1 wget -qO- | sort -u'
inside web 'wget -qO- 127.0.0.1'
