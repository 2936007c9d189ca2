include:
  - db/compose.yaml
  - {path: [cache/cache.yaml, cache/tuning.yaml], env_file: cache.env, project_directory: db}
services:
  web: {image: "web:${VERSION:-own}", depends_on: [db, cache]}
  db: {user: changed}
