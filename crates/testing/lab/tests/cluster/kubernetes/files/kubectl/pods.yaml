# These pods run on s2, so that their streams pass from the manager to another server.
apiVersion: v1
kind: Pod
metadata:
  name: solo
  labels: {app: solo}
spec:
  nodeName: s2
  containers:
    - {name: app, image: "app:1"}
---
apiVersion: v1
kind: Pod
metadata: {name: pair}
spec:
  nodeName: s2
  containers:
    - name: clock
      image: app:1
      command: [sh, -c, "while sleep 0.2; do echo tick; done"]
    - name: digest
      image: app:1
      command: [sh, -c, "echo listening; nc -ll -p 9000 -e sh -c 'head -c 100000000 | md5sum'"]
---
apiVersion: v1
kind: Service
metadata: {name: solo}
spec:
  selector: {app: solo}
  ports: [{port: 80, targetPort: 8080}]
