apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: robot}
rules:
  - {apiGroups: [""], resources: [pods, pods/exec, configmaps], verbs: [get, list, watch, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: robot}
subjects: [{kind: ServiceAccount, name: robot, namespace: shop}]
---
# The user is not root, and the account's directory lies inside another read-only mount.
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  serviceAccountName: robot
  nodeName: s2
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: client
      imagePullPolicy: Never
      command: [/bin/sleep, "600"]
      securityContext: {runAsUser: 1000, readOnlyRootFilesystem: true}
      volumeMounts: [{name: own, mountPath: /run/secrets}]
  volumes:
    - name: own
      projected:
        defaultMode: 0400
        sources: [serviceAccountToken: {path: vault, audience: vault}]
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec:
  hostNetwork: true
  nodeName: s1
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: client, imagePullPolicy: Never, command: [/bin/sleep, "600"]}]
