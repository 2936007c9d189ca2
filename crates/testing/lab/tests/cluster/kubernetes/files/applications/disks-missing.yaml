apiVersion: v1
kind: PersistentVolume
metadata: {name: missing}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  hostPath: {path: /run/disks/missing, type: Directory}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: missing}
spec: {accessModes: [ReadWriteOnce], volumeName: missing, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: missing}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: missing}}]
  containers: [{name: app, image: "app:1", volumeMounts: [{name: data, mountPath: /www/data}]}]
