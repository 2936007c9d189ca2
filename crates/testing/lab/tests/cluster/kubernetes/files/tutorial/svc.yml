apiVersion: v1
kind: Service
metadata:
  name: example-svc
  labels: {app: hello-world}
spec:
  type: NodePort
  ports: [{port: 8080, nodePort: 30001, protocol: TCP}]
  selector: {app: hello-world}
