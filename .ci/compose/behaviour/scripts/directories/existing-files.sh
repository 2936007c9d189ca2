# shellcheck shell=bash
# A service changes, renames and deletes the files of a directory, and sees what the host adds.
# Report: https://github.com/containers/podman-compose/issues/13
mkdir data
echo old | tee data/changed data/renamed >data/deleted
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./data:/data/]}
END
compose up -d
ready app
inside app 'cd /data && echo new >>changed && mv renamed moved && rm deleted'
host ls data
host cat data/changed
echo later >data/added
inside app 'cat /data/added'
