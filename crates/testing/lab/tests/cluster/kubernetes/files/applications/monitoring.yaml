# Each agent's hooks tell the collector when it starts and stops. The collector finds the agents through a headless service.
apiVersion: apps/v1
kind: Deployment
metadata: {name: collector}
spec:
  selector: {matchLabels: {app: collector}}
  template:
    metadata: {labels: {app: collector}}
    spec:
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: collector}
spec:
  selector: {app: collector}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      volumes:
        - name: pod
          downwardAPI:
            items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          volumeMounts: [{name: pod, mountPath: /www/pod}]
          lifecycle:
            postStart:
              exec: {command: [sh, -c, "until wget -qO- collector/cgi-bin/add?up-$NODE; do sleep 1; done"]}
            preStop:
              exec: {command: [sh, -c, "wget -qO- collector/cgi-bin/add?down-$NODE"]}
---
apiVersion: v1
kind: Service
metadata: {name: agent}
spec:
  clusterIP: None
  selector: {app: agent}
  ports: [{port: 80}]
