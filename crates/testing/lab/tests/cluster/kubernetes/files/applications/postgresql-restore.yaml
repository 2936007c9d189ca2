apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-pg-0}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: restore}
spec:
  nodeName: s2
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-pg-0}}]
  containers:
    - name: postgres
      image: postgres:old
      env: [{name: POSTGRES_PASSWORD, value: secret}, {name: PGPASSWORD, value: secret}]
      readinessProbe: {exec: {command: [pg_isready, --host=127.0.0.1]}}
      volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
