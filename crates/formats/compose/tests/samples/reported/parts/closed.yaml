services:
  nested-override: {ports: !override ["127.0.0.1:81:81"]}
