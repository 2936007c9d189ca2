x-base: &base {image: nginx, stop_grace: 20}
jobs:
  web:
    <<: *base
    env: [A=1]
    publish: [80]
    mounts:
      - ./a.txt:/etc/a.txt
      - ./html:/www:ro
      - ./uploads:/uploads
configs:
  note: {file: a.txt}
secrets:
  from-file: {file: a.txt}
  from-variable: {env: SECRET}
  existing:
dbs:
  main:
    engine: mysql
    server: s1
    users:
      shop:
        databases: [shop]
        password: {file: a.txt}
webhooks:
  ops:
    url: {file: a.txt}
    secret: {env: SECRET}
