# shellcheck shell=bash
# `stop` and `down` end a service only after those that depend on it. The delays would reverse the order otherwise.
# Report: https://github.com/docker/compose/issues/2619
cat >compose.yaml <<'END'
x-service: &service {image: bb, command: serve, volumes: [./log:/log], stop_grace_period: 2m}
services:
  db: {<<: *service, environment: {ON_STOP: echo db >>/log/order}}
  app: {<<: *service, depends_on: [db], environment: {ON_STOP: sleep 0.3; echo app >>/log/order}}
  web: {<<: *service, depends_on: [app], environment: {ON_STOP: sleep 0.6; echo web >>/log/order}}
END
for command in stop down; do
    compose up -d
    ready db app web
    compose $command
    host cat log/order
    rm log/order
done
