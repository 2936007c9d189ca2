services:
  app:
    image: app:${TAG:?}
    command: echo $$HOME
    environment: [A=$A]
    ports: ["${PORT:-80}:80"]
    volumes: ["./site:${TARGET:-/site}"]
    depends_on: [db]
  db: {image: db, profiles: [db], ports: [5432]}
