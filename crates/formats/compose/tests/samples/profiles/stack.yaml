services:
  always: {image: a, depends_on: {debug: {condition: service_started, required: false}}}
  metrics: {image: a, profiles: [watch, other]}
  debug: {image: a, profiles: [debug], volumes: ["dumps:/dumps"], env_file: absent.env}
volumes:
  dumps:
