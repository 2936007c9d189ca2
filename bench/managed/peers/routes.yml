# Traefik's routes.
http:
  routers:
    http: {entryPoints: [http], rule: "Host(`a.example`)", service: app}
    https: {entryPoints: [https], rule: "Host(`a.example`)", service: app, tls: {}}
  services:
    app: {loadBalancer: {servers: [{url: "http://INSTANCE:80"}]}}
tls:
  stores:
    default: {defaultCertificate: {certFile: /peers/crt, keyFile: /peers/key}}
