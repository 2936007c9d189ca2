apiVersion: apps/v1
kind: StatefulSet
metadata: {name: old-store}
spec:
  replicas: 1
  selector: {matchLabels: {app: old-store}}
  template:
    metadata: {labels: {app: old-store}}
    spec:
      containers:
        - {name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /www/data}]}
        - {name: sidecar, image: "app:1", command: [sh, -c, 'trap exit TERM; sleep 1d & wait']}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: disks, resources: {requests: {storage: 64Mi}}}
