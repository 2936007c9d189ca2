stack: shop

jobs:
  migrate:
    image: shop:2
    task: {}
    command: [./migrate, "--to", "1.10"]
  pod:
    containers:
      - name: app
        image: shop:2
        after: [prepare:completed]
      - name: prepare
        image: alpine
        env:
          EMPTY: ""
  report:
    image: shop:2
    schedule: "0 3 * * *"
    health: "off"
  web:
    image: nginx:1.29
    count: 3
    after: [migrate:completed, cache]
    annotations:
      note: "a: b"
    attachments: [back]
    configs: [site:/etc/nginx/nginx.conf]
    env:
      DEBUG: "false"
      MODE: "0755"
    files:
      - path: /etc/key
        from:
          secret: token
        mode: "0440"
    health:
      http: 80/health
      interval: 1m30s
    labels:
      team: shop
    limits:
      cpu: "0.5"
      memory: 1536M
    mounts: [data:/var/lib/data:ro, /srv:/srv]
    on_change:
      signal: HUP
    placement:
      strategy: spread
    pod_labels:
      tier: front
    publish: ["8080:80", "127.0.0.1:5300-5301:53-54/udp"]
    restart: on_failure
    secrets: [token]

containers:
  cache:
    image: redis
    server: s1
    after: [other]
    health:
      command: redis-cli ping
    stack: null

networks:
  back:
    subnet: 172.20.0.0/16

rules:
  to-back:
    action: allow
    from: default
    to: back
    port: 5432

volumes:
  data:
    settings:
      copies: 2
      rpo: 5m
    storage:
      mode: "0750"
      size: 2G

configs:
  site:
    text: |
      events {}

      http {
      	include mime.types;
      }

secrets:
  token: {}

webservers:
  edge:
    server: s1
    sites:
      "*.example.org": job:web:80
      shop.example.org:
        acme:
          email: admin@example.org
        backend: job:web:80
        users: {}

lbs:
  front:
    backends: [job:web:80]
    publish: ["81:80"]
  kernel:
    engine: l4
    port: 5432

dbs:
  main:
    engine: postgresql
    server: s1
    clients: [job:web]
    users:
      shop:
        databases: [shop]
  old:
    engine: mysql
    image: mariadb:10
    server: s2
    tls: "off"

vips:
  public:
    servers: [s1, s2]
    address: 192.0.2.100

endpoints:
  consul:
    server: s1
    address: 10.0.1.200

backups:
  nightly:
    subject: volume/data
    to: /backups
    every: 12h

webhooks:
  ops:
    events: [job=web]
    url: "https://hooks.example.org/***"

channels:
  phone:
    remind: 12h
    token: {}
    type: ntfy
    url: "https://ntfy.example.org/***"

autoscalers:
  web:
    min: 2
    max: 9
    cpu: "50%"

vservices:
  mail:
    alias: mail.example.org

policies:
  closed:
    ingress: []

fleets:
  burst:
    provider: hetzner
    max: 3
