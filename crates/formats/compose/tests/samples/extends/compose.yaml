services:
  web:
    extends: {file: common/base.yaml, service: app}
    environment: {ROLE: web}
    ports: ["80:80"]
  worker:
    extends: web
    ports: !reset []
    environment: [ROLE=worker]
