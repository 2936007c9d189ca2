services:
  app:
    extends: {file: ../root/root.yaml, service: root}
    build: .
    env_file: app.env
