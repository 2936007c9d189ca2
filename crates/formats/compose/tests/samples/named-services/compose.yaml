services:
  migrate: {image: a, profiles: [tools], depends_on: [db]}
  seed: {image: a, profiles: [tools]}
  db: {image: a}
  web: {image: a, networks: [front]}
networks:
  front:
