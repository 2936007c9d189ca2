services:
  base: {image: a, command: wait, volumes: ["../settings:/settings"]}
  without-command: {extends: base, command: !reset null}
