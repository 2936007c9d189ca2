apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: user}
spec:
  serviceName: user
  selector: {matchLabels: {app: user}}
  volumeClaimTemplates:
    - metadata: {name: own}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
  template:
    metadata: {labels: {app: user}}
    spec:
      securityContext: {runAsUser: 1000}
      volumes: [{name: shared, persistentVolumeClaim: {claimName: shared}}]
      initContainers:
        - name: prepare
          image: app:1
          command: [sh, -c, "echo prepared >/own/index.html"]
          volumeMounts: [{name: own, mountPath: /own}]
      containers:
        - name: main
          image: app:1
          command: [sh, -c, "echo reopened >/dev/stderr; exec httpd -f -p 80 -h /own"]
          securityContext: {readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: own, mountPath: /own}, {name: shared, mountPath: /shared, subPath: a/b}]
---
# The first run fails, the second exits with 0 after a failed probe, and the third completes.
apiVersion: v1
kind: Pod
metadata: {name: again}
spec:
  restartPolicy: OnFailure
  volumes: [{name: kept, emptyDir: {}}]
  containers:
    - name: main
      image: app:1
      volumeMounts: [{name: kept, mountPath: /kept}]
      livenessProbe: {exec: {command: [sh, -c, "test ! -e /stuck"]}, periodSeconds: 1, timeoutSeconds: 5}
      command:
        - sh
        - -c
        - |
          echo -n x >>/kept/runs; echo -n x >>/runs
          case `cat /kept/runs` in
            x) exit 1;;
            xx) trap 'exit 0' TERM; touch /stuck; sleep 600 & wait;;
            *) echo `cat /kept/runs` `cat /runs`;;
          esac
---
# The main container succeeds in its second run.
apiVersion: batch/v1
kind: Job
metadata: {name: resumes}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      volumes: [{name: kept, emptyDir: {}}]
      initContainers:
        - name: prepare
          image: app:1
          command: [sh, -c, "echo -n i >>/kept/runs"]
          volumeMounts: [{name: kept, mountPath: /kept}]
      containers:
        - name: main
          image: app:1
          command: [sh, -c, "echo -n m >>/kept/runs; grep mm /kept/runs"]
          volumeMounts: [{name: kept, mountPath: /kept}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: whole}
spec:
  backoffLimit: 1
  template:
    spec:
      restartPolicy: OnFailure
      containers: [{name: main, image: "app:1", command: ["false"]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: single}
spec:
  backoffLimit: 1
  template:
    spec:
      restartPolicy: OnFailure
      containers:
        - {name: main, image: "app:1", command: ["false"]}
        - {name: other, image: "app:1"}
