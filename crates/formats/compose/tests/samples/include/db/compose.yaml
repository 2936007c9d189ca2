name: ignored
services:
  db: {image: "db:${VERSION}", build: {}, volumes: ["./init:/init", "data:/data"], environment: [VERSION]}
volumes:
  data:
