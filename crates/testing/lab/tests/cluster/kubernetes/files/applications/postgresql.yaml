apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pg}
spec:
  serviceName: pg
  selector: {matchLabels: {app: pg}}
  template:
    metadata: {labels: {app: pg}}
    spec:
      volumes: [{name: signals, emptyDir: {}}]
      containers:
        - name: postgres
          image: postgres:old
          env: [{name: POSTGRES_PASSWORD, value: secret}, {name: PGPASSWORD, value: secret}]
          readinessProbe: {exec: {command: [pg_isready, --host=127.0.0.1]}}
          volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}, {name: signals, mountPath: /signals}]
        - name: exporter
          image: app:1
          command: [sh, -c, 'trap exit TERM; until rm /signals/crash 2>/dev/null; do sleep 0.2; done; exit 1']
          volumeMounts: [{name: signals, mountPath: /signals}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
