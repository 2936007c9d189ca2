# A Job writes to the StatefulSet of store.yaml, and a CronJob sends the number of entries to the dashboard.
apiVersion: batch/v1
kind: Job
metadata: {name: load}
spec:
  completions: 3
  parallelism: 2
  template:
    spec:
      restartPolicy: OnFailure
      containers:
        - name: load
          image: app:1
          command: [sh, -c, "until wget -qO- store-0.store/cgi-bin/add?entry; do sleep 1; done"]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "* * * * *"
  suspend: true
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: report
              image: app:1
              command: [sh, -c, "wget -qO- dashboard/cgi-bin/add?entries-$(wget -qO- store-0.store/data/list | wc -l)"]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: dashboard}
spec:
  selector: {matchLabels: {app: dashboard}}
  template:
    metadata: {labels: {app: dashboard}}
    spec:
      containers:
        - name: app
          image: app:1
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: dashboard}
spec:
  type: NodePort
  selector: {app: dashboard}
  ports: [{port: 80, targetPort: http, nodePort: 30080}]
