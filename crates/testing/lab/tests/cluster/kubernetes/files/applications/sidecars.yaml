# A container exits with 3 when it finds /work/crash-NAME. Each start appends the container's name to /work/starts.
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  word: old
  run: |
    umask 0; echo $1 >>/work/starts; echo "run with $WORD"; trap 'exit 0' TERM
    until rm /work/crash-$1 2>/dev/null; do sleep 0.1; done
    echo -n "$1 gave up" >/dev/termination-log; exit 3
---
apiVersion: v1
kind: Secret
metadata: {name: setup}
stringData: {TOKEN: once}
---
apiVersion: v1
kind: Pod
metadata: {name: db}
spec:
  volumes: [{name: work, emptyDir: {}}, {name: scripts, configMap: {name: settings}}]
  initContainers:
    - {name: proxy, restartPolicy: Always, image: "app:1", command: [sh, /scripts/run, proxy], volumeMounts: &mounts [{name: work, mountPath: /work}, {name: scripts, mountPath: /scripts}]}
    # The first attempt fails, the second completes, and a third would fail again.
    - {name: prepare, image: "app:1", envFrom: [{secretRef: {name: setup}}], command: [sh, -c, "mkdir /work/tried && exit 1; mkdir /work/prepared"], volumeMounts: *mounts}
  containers:
    - {name: main, image: "app:1", command: [sh, /scripts/run, main], volumeMounts: *mounts}
    - name: exporter
      image: app:1
      command: [sh, /scripts/run, exporter]
      env: [{name: WORD, valueFrom: {configMapKeyRef: {name: settings, key: word}}}]
      securityContext: {runAsUser: 1000}
      livenessProbe: {exec: {command: [sh, -c, "test ! -e /dev/shm/stuck"]}, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 1}
      lifecycle: {preStop: {exec: {command: [rm, -f, /dev/shm/stuck]}}}
      volumeMounts: *mounts
---
apiVersion: v1
kind: Pod
metadata: {name: once}
spec:
  restartPolicy: Never
  containers:
    - {name: slow, image: "app:1", command: [sh, -c, "until test -e /dev/shm/go; do sleep 0.1; done; echo -n done >/dev/termination-log"]}
    - {name: greedy, image: "app:1", command: [sh, -c, "x=x; while :; do x=$x$x; done"], resources: {limits: {memory: 16Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: single}
spec:
  volumes: [{name: work, emptyDir: {}}]
  containers:
    - name: main
      image: app:1
      command: [sh, -c, "mkdir /work/ran 2>/dev/null || exec sleep 600; x=x; while :; do x=$x$x; done"]
      resources: {limits: {memory: 16Mi}}
      volumeMounts: [{name: work, mountPath: /work}]
