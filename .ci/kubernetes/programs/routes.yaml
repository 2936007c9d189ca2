# Traefik's custom resources for the application in shop.yaml.
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: {name: prefix}
spec:
  addPrefix: {prefix: /added}
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: {name: web}
spec:
  entryPoints: [web]
  routes:
    - match: Host(`route.example`)
      middlewares: [{name: prefix}]
      services: [{name: web, port: 80}]
