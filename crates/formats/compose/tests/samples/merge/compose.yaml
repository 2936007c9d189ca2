x-base: &base {image: base, restart: always, user: base}
x-more: &more {restart: "no", tty: true}
services:
  app:
    <<: [*base, *more]
    user: app
    build: ./app
    command: [one, two]
    healthcheck: {test: [CMD, one], retries: 1}
    environment: [A=1, B=1, C=1]
    labels: {a: 1, b: 1, c: 1}
    ports: ["80:80", "443:443"]
    volumes: ["./one:/data", "./logs:/logs"]
    cap_add: [CHOWN, KILL]
    dns: 192.0.2.1
    extra_hosts: {a: 192.0.2.1}
    expose: [1]
    tmpfs: /a
    hostname: gone
    depends_on: [db]
    networks: [back]
    logging: {driver: syslog, options: {tag: app}}
    ulimits: {nofile: {soft: 1, hard: 2}}
  db: {image: db, logging: {driver: local, options: {max-size: 1m}}}
  gone: {image: gone}
networks:
  back: {ipam: {config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.1}]}}
