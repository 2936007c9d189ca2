# yaml-language-server: $schema=../../docs/reference/stack.schema.json
stack: shop

# Keys that start with x- are ignored, so they can hold settings that several jobs share.
x-server: &server
  image: nginx
  health: {tcp: 80, interval: 1s}
  limits: {memory: 128M}
  update: {monitor: 2s}

jobs:
  shop-migrate:
    image: nginx
    task: {deadline: 10m}
    command: [sh, /migrate.sh]
    mounts:
      - shop-data:/data
      - ./scripts/migrate.sh:/migrate.sh

  shop-api:
    <<: *server
    after: ["shop-migrate:completed"]
    publish: ["8084:80"]
    mounts:
      - shop-data:/usr/share/nginx/html:ro
      - ./nginx.conf:/etc/nginx/nginx.conf

  shop-web:
    <<: *server
    count: 2
    after: [shop-api]
    publish: ["8083:80"]
    mounts:
      - ./html:/usr/share/nginx/html:ro
      - ./nginx.conf:/etc/nginx/nginx.conf

  shop-report:
    image: nginx
    schedule: {cron: "0 3 * * *", tz: Europe/Berlin}
    command: [sh, /report.sh]
    secrets: [shop-report-token]
    mounts:
      - shop-data:/data:ro
      - ./scripts/report.sh:/report.sh

volumes:
  shop-data: {}

secrets:
  shop-report-token: {env: SHOP_REPORT_TOKEN}
