# Situations that users of Docker Compose have reported as problems, each in one service.
include:
  # A file that is reached twice, directly and through another include.
  - parts/shared.yaml
  - parts/includes-shared.yaml
  # An included file that extends a file beside it.
  - parts/extends-sibling.yaml
  # An include, inside an include, whose second file replaces a list of the first.
  - parts/nested.yaml
x-defaults: &defaults
  extends: {file: parts/base.yaml, service: base}
  volumes: !override ["./own:/own"]
services:
  escaped-quotes: {image: a, env_file: quotes.env}
  password-hash: {image: a, environment: ["DOUBLE=${DOUBLE}", "SINGLE=${SINGLE}"]}
  quotes-in-a-list: {image: a, environment: ['USER="${NAME:-shop}"']}
  reset-in-the-base-file: {extends: {file: parts/base.yaml, service: without-command}}
  override-through-an-anchor: {<<: *defaults}
