# The Ingress sends /data to the catalogue and the rest to the front end, which knows the catalogue by another name.
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  replicas: 2
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
          env: [{name: UPSTREAM, value: products}]
---
apiVersion: v1
kind: Service
metadata: {name: front}
spec:
  selector: {app: front}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: products}
spec: {type: ExternalName, externalName: catalogue.default.svc.cluster.local}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: stock}
data: {products: socks}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: catalogue}
spec:
  replicas: 2
  selector: {matchLabels: {app: catalogue}}
  template:
    metadata: {labels: {app: catalogue}}
    spec:
      volumes: [{name: stock, configMap: {name: stock}}]
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
          volumeMounts: [{name: stock, mountPath: /www/data/list, subPath: products}]
---
apiVersion: v1
kind: Service
metadata: {name: catalogue}
spec:
  selector: {app: catalogue}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  rules:
    - host: shop.test
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: front, port: {number: 80}}}}
          - {path: /data, pathType: Prefix, backend: {service: {name: catalogue, port: {number: 80}}}}
