apiVersion: v1
kind: Pod
metadata:
  name: example-pod
  labels: {zone: prod, version: v1}
spec:
  containers:
    - name: hello-world
      image: hello-world:latest
      ports: [{containerPort: 80}]
