apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks}
provisioner: kubernetes.io/no-provisioner
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: ignored}
spec: {accessModes: [ReadWriteOnce], storageClassName: disks, capacity: {storage: 1Gi}, hostPath: {path: /run/disks/ignored}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: pages}
spec: {accessModes: [ReadWriteOnce], storageClassName: disks, volumeName: ignored, resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-store-1}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: pages}}]
  containers: [{name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /www/data}]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 3
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      containers:
        - {name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /www/data}]}
        - {name: sidecar, image: "app:1", command: [sh, -c, 'trap exit TERM; sleep 1d & wait']}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: disks, resources: {requests: {storage: 64Mi}}}
