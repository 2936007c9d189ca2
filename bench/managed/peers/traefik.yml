global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints:
  http: {address: ":80"}
  https: {address: ":443"}
providers:
  file: {filename: /peers/routes.yml}
