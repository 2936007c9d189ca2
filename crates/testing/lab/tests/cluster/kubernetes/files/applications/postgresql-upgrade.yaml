spec:
  template:
    spec:
      containers: [{name: postgres, image: "postgres:new"}]
      initContainers:
        - name: migrate
          image: postgres:new
          command:
            - sh
            - -ec
            - |
              sql() { echo "$1" | setpriv --reuid=postgres --regid=postgres --init-groups /usr/lib/postgresql/*/bin/postgres --single -D /var/lib/postgresql/data/main postgres; }
              if [ ! -e /var/lib/postgresql/data/migrated ]; then
                sql "ALTER TABLE orders ADD migrations int DEFAULT 0"
                sql "UPDATE orders SET migrations = migrations + 1; SELECT pg_sleep(45)"
                touch /var/lib/postgresql/data/migrated
              fi
          volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
