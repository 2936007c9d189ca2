services:
  app: {image: "app:${A}-${B}-${C:-unread}"}
