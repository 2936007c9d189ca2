# shellcheck shell=bash
# Another project on an external network resolves a service's name, container name and aliases.
# Report: https://github.com/docker/compose/issues/10933
engine network create dns-tier
cat >compose.yaml <<'END'
services:
  site: {image: bb, command: serve site, container_name: my_site, networks: {dns-tier: {aliases: [lp1.site.test]}}}
networks: {dns-tier: {external: true}}
END
compose up -d
use "$PROJECT-2"
cat >compose.yaml <<'END'
services:
  ingress: {image: bb, command: serve, networks: [dns-tier]}
networks: {dns-tier: {external: true}}
END
compose up -d
for name in site my_site lp1.site.test; do reaches ingress $name site; done
