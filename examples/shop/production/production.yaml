# yaml-language-server: $schema=../../../docs/reference/stack.schema.json
# Apply it together with the main file: roost apply -f examples/shop -f examples/shop/production
webservers:
  shop-edge:
    server: s1
    sites:
      shop.example.org:
        backend: job:shop-web:80
        paths:
          /api: job:shop-api:80/
        acme: {email: admin@example.org}

dbs:
  shop-db:
    engine: postgresql
    server: s1
    clients: ["job:shop-api"]
    users:
      shop:
        databases: [shop]
        password: {env: SHOP_DB_PASSWORD}

backups:
  shop-data:
    subject: volume/shop-data
    to: /srv/backups/shop
    passphrase: {env: SHOP_BACKUP_PASSPHRASE}
    keep_daily: 14
  shop-db:
    subject: db/shop-db
    to: /srv/backups/shop
    passphrase: {env: SHOP_BACKUP_PASSPHRASE}
    every: 6h
