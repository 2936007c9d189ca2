services:
  app: {build: .}
