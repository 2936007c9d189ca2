apiVersion: v1
kind: Pod
metadata:
  name: prepare
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  restartPolicy: Never
  containers:
    - name: prepare
      image: {{ .Values.image }}
      command: [sh, -c, "echo prepared; exit {{ .Values.exitCode }}"]
{{- range list "post-install" "post-upgrade" "post-rollback" "pre-delete" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ . }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-delete-policy: hook-succeeded
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: record
          image: {{ $.Values.image }}
          command: [sh, -c, "until wget -qO- store-0.store/cgi-bin/add?{{ . }}; do sleep 1; done"]
{{- end }}
