apiVersion: apps/v1
kind: Deployment
metadata: {name: hook}
spec:
  selector: {matchLabels: {app: hook}}
  template:
    metadata: {labels: {app: hook}}
    spec:
      nodeName: s2
      containers:
      - name: hook
        image: hook:1
        imagePullPolicy: Never
        command: [/usr/bin/python3, /hook/server.py]
        env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
        ports: [{name: plain, containerPort: 8080}, {name: secure, containerPort: 8443, hostPort: 8443}]
        readinessProbe: {tcpSocket: {port: plain}, periodSeconds: 1}
        volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}, {name: hook, mountPath: /hook}]
      volumes: [{name: usr, hostPath: {path: /usr}}, {name: hook, secret: {secretName: hook}}]
---
apiVersion: v1
kind: Service
metadata: {name: hook}
spec:
  selector: {app: hook}
  ports: [{name: web, port: 80, targetPort: plain}, {name: tls, port: 443, targetPort: secure}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - &version
    name: v1
    served: true
    storage: true
    subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec: {type: object, properties: {size: {type: integer}}}
          status: {type: object, properties: {size: {type: integer}}}
  - {<<: *version, name: v2, storage: false}
