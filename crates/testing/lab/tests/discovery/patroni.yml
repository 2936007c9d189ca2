# Patroni keeps its default times: ttl 30, loop_wait 10 and retry_timeout 10.
scope: db
name: SERVER
consul:
  host: ENDPOINT:8500
restapi:
  listen: ADDRESS:8008
  connect_address: ADDRESS:8008
bootstrap:
  dcs: {}
  initdb: [no-sync]
postgresql:
  listen: ADDRESS:5432
  connect_address: ADDRESS:5432
  data_dir: FOLDER/data
  bin_dir: PROGRAMS
  pgpass: FOLDER/pgpass
  use_unix_socket: true
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator, password: replicator}
  parameters:
    unix_socket_directories: FOLDER
  pg_hba:
    - local all all trust
    - host all all all trust
    - host replication all all trust
