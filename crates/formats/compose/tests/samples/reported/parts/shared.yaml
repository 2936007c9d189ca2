services:
  shared: {image: a, ports: ["80:80"], environment: [A=1]}
