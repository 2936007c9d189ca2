apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: shared}
provisioner: roost
parameters: {pool: media}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads, namespace: shop}
spec: {accessModes: [ReadWriteMany], storageClassName: shared, resources: {requests: {storage: 64Mi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: uploads}}]
      containers: [{name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /www/data}]}]
