# Traefik keeps its default throttle and has no retry middleware, so that each request to a stopped instance fails.
global:
  checkNewVersion: false
  sendAnonymousUsage: false
entryPoints:
  web:
    address: ":8080"
providers:
  consulCatalog:
    watch: true
    exposedByDefault: false
    endpoint:
      address: 10.0.1.10:8500
