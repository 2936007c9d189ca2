services:
  nested-override: {image: a, ports: ["81:81"]}
