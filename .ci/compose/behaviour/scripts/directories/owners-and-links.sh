# shellcheck shell=bash
# Owners, modes, links and hidden files are those of the host.
install -d -o 1000 -g 1000 -m 700 data data/.git
ln -s /etc/passwd data/link
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, user: '1000:1000', volumes: [./data:/data]}
END
compose up -d
inside app 'stat -c "%u %a" /data; ls -A /data; readlink /data/link; touch /data/new'
host stat -c %u:%g data/new
