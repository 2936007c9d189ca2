apiVersion: v1
kind: ReplicationController
metadata: {name: example-rc}
spec:
  replicas: 10
  selector: {app: hello-world}
  template:
    metadata:
      labels: {app: hello-world}
    spec:
      containers:
        - name: hello-ctr
          image: hello-world:latest
          ports: [{containerPort: 8080}]
