services:
  app: {build: ., volumes: ["./one:/one"]}
