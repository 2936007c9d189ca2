services:
  app: {image: "${IMAGE}", volumes: ["./two:/two"]}
