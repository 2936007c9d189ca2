apiVersion: extensions/v1beta1
kind: Deployment
metadata: {name: example-deploy}
spec:
  replicas: 10
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1, maxSurge: 1}
  template:
    metadata:
      labels: {app: hello-world}
    spec:
      containers:
        - name: example-pod
          image: hello-world:latest
          ports: [{containerPort: 8080}]
