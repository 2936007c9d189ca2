services:
  cache: {image: "cache:${VERSION}", volumes: ["./dump:/dump"]}
