# shellcheck shell=bash
# `down -v` of a project that does not exist leaves one with a similar name alone.
cat >compose.yaml <<'END'
services:
  db: {image: bb, command: serve, volumes: [data:/data]}
volumes: {data: }
END
use my-shop
compose up -d
compose -p my_shop down -v
running
volume my-shop_data
