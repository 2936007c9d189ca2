# The blog waits for its database, which asks for a password and keeps its data in a claim.
apiVersion: v1
kind: Namespace
metadata: {name: blog}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: example, httpd.conf: "/data:blog:example\n"}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: posts}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 64Mi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: blog}
spec:
  replicas: 2
  selector: {matchLabels: {app: blog}}
  template:
    metadata: {labels: {app: blog}}
    spec:
      volumes: [{name: found, emptyDir: {}}]
      initContainers:
        - name: wait
          image: app:1
          command: [sh, -c, "until wget -qO /found/database database; do sleep 1; done"]
          volumeMounts: [{name: found, mountPath: /found}]
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
          env:
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
            - {name: UPSTREAM, value: "blog:$(PASSWORD)@database.blog.svc.cluster.local"}
          volumeMounts: [{name: found, mountPath: /www/found}]
---
apiVersion: v1
kind: Service
metadata: {name: blog}
spec:
  type: NodePort
  selector: {app: blog}
  ports: [{port: 80, targetPort: http, nodePort: 30080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: database}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      volumes:
        - {name: posts, persistentVolumeClaim: {claimName: posts}}
        - {name: login, secret: {secretName: login}}
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
          command: [serve, -c, /etc/login/httpd.conf]
          volumeMounts:
            - {name: posts, mountPath: /www/data}
            - {name: login, mountPath: /etc/login, readOnly: true}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  selector: {app: database}
  ports: [{port: 80, targetPort: 8080}]
