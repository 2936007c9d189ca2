# shellcheck shell=bash
# A failed service without a restart policy stays down, while one with a policy is started three times.
cat >compose.yaml <<'END'
x-service: &service
  image: bb
  volumes: [./log:/log]
  entrypoint: [sh, -c, 'echo start >>/log/$$0; until rm /log/fail-$$0; do sleep 0.2; done 2>/dev/null; exit 1']
services:
  unset: {<<: *service, command: unset}
  never: {<<: *service, command: never, restart: 'no'}
  always: {<<: *service, command: always, restart: always}
END
compose up -d
touch log/fail-{unset,never}
for count in 2 3; do
    touch log/fail-always
    await prints $count grep -c start log/always
done
host grep -c start log/{unset,never}
record exited listed --status exited
