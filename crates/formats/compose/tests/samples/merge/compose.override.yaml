services:
  app:
    build: {target: debug}
    command: three
    healthcheck: {test: [CMD, two]}
    environment: {B: 2, C: , D: 2}
    labels: {b: 2, c: }
    ports: ["80:80", "81:80"]
    volumes: ["./two:/data"]
    cap_add: [KILL, SETUID]
    dns: [192.0.2.2]
    extra_hosts: ["a=192.0.2.1", "b=192.0.2.2"]
    expose: !override [2]
    tmpfs: [/b]
    hostname: !reset null
    depends_on: {db: {condition: service_healthy}}
    networks: {back: {aliases: [api]}}
    logging: {driver: local}
    ulimits: {nofile: 3}
  db: {logging: {options: {max-file: 2}}}
  gone: !reset
networks:
  back: {ipam: {config: [{subnet: 10.1.0.0/24, ip_range: 10.1.0.0/25}]}}
---
services:
  db: {user: second-document}
