apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      securityContext: {fsGroup: 77}
      containers:
        - name: app
          image: app:1
          volumeMounts: [{name: data, mountPath: /www/data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: disks, resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      securityContext: {fsGroup: 77}
      volumes: [{name: data, persistentVolumeClaim: {claimName: pages}}]
      containers:
        - name: app
          image: app:1
          volumeMounts: [{name: data, mountPath: /www/data}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: pages}
spec: {accessModes: [ReadWriteOnce], storageClassName: manual, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: pages}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: manual
  capacity: {storage: 5Gi}
  hostPath: {path: /run/disks/pages}
