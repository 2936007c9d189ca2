# shellcheck shell=bash
# Container names tell apart two projects' services of one name on a shared network.
# Report: https://github.com/moby/moby/issues/43016
engine network create bots
cat >compose.yaml <<'END'
services:
  bot: {image: bb, command: 'serve ${COMPOSE_PROJECT_NAME}', container_name: '${COMPOSE_PROJECT_NAME}'}
networks: {default: {name: bots, external: true}}
END
for project in bot-live bot-test; do
    use $project
    compose up -d
done
reaches bot bot-live bot-live
reaches bot bot-test bot-test
