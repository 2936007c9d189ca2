# shellcheck shell=bash
# `push` sends a built image to its registry.
echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:8112"}}' >registry.yaml
docker-registry serve registry.yaml &>/dev/null &
await get 8112
printf 'FROM bb\nENV RELEASE=1\n' >Dockerfile
cat >compose.yaml <<'END'
services:
  app: {build: ., image: '127.0.0.1:8112/app:1'}
END
compose build
compose push
record tags curl --silent --noproxy '*' http://127.0.0.1:8112/v2/app/tags/list
