"""The requests of the differential test, in order, each with the status that Kubernetes answers."""

from collections import namedtuple

Case = namedtuple("Case", "title code method path content_type body stored")
CASES = []
JSON, MERGE, STRATEGIC, APPLY = "json-patch+json", "merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"


class Kind:
    def __init__(self, version, kind, plural=None, scope="/namespaces/test"):
        self.version, self.kind = version, kind
        self.path = f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural or kind.lower() + 's'}"

    def object(self, name, metadata=None, **fields):
        return {"apiVersion": self.version, "kind": self.kind, "metadata": {"name": name, **(metadata or {})}, **fields}

    def create(self, code, name, query="", **fields):
        title, body = f"{self.kind} {name}", self.object(name, **fields)
        CASES.append(Case(title, code, "POST", self.path + query, "application/json", body, f"{self.path}/{name}"))

    def change(self, code, title, encoding, body, query=""):
        """The first word of the title is the object's name."""
        path, method = f"{self.path}/{title.split()[0]}", "PUT" if encoding == "json" else "PATCH"
        CASES.append(Case(f"{self.kind} {title}", code, method, path + query, f"application/{encoding}", body, path))

    def merge(self, code, title, **fields):
        self.change(code, title, MERGE, fields)

    def replace(self, code, title, **fields):
        self.change(code, title, "json", self.object(title.split()[0], **fields))

    def apply(self, code, title, manager="one", **fields):
        self.change(code, title, APPLY, self.object(title.split()[0], **fields), f"?fieldManager={manager}")


def container(**fields):
    return {"name": "app", "image": "app:1", "command": ["/busybox", "sleep", "1d"], **fields}


def pod(main=None, **fields):
    return {"containers": [container(**(main or {}))], **fields}


def template(app, main=None, **fields):
    return {"metadata": {"labels": {"app": app}}, "spec": pod(main, **fields)}


def workload(app, main=None, **fields):
    return {"selector": {"matchLabels": {"app": app}}, "template": template(app, main), **fields}


def in_pods(**fields):
    return {"spec": {"template": {"spec": fields}}}


def variables(*names):
    return [{"name": name, "value": "1"} for name in names]


namespaces = Kind("v1", "Namespace", scope="")
namespaces.create(201, "test")
namespaces.create(409, "test")
namespaces.create(422, "with.dot")
namespaces.merge(200, "test label", metadata={"labels": {"team": "a"}})

maps = Kind("v1", "ConfigMap")
maps.create(201, "settings", data={"a": "1", "empty": ""}, binaryData={"b": "AP8="})
maps.create(409, "settings")
maps.create(201, "fixed", data={"a": "1"}, immutable=True)
maps.create(201, "unknown-field", colour="red")
maps.create(400, "strict", "?fieldValidation=Strict", colour="red")
maps.create(201, "dry", "?dryRun=All")
maps.create(400, "number", data={"a": 1})
maps.create(400, "elsewhere", metadata={"namespace": "default"})
maps.create(422, "")
maps.create(422, "Upper")
maps.create(422, "key", data={"../a": ""})
maps.create(422, "twice", data={"a": ""}, binaryData={"a": ""})
maps.create(422, "large", data={"a": "x" * (2**20 + 1)})
maps.create(422, "label-key", metadata={"labels": {"a/b/c": ""}})
maps.create(422, "label-value", metadata={"labels": {"a": "x" * 64}})
maps.create(422, "annotations", metadata={"annotations": {"a": "x" * 2**18}})
maps.merge(200, "settings keys", data={"empty": None, "c": "3"})
maps.merge(422, "fixed data", data={"a": "2"})
maps.merge(422, "fixed unlock", immutable=False)
maps.merge(404, "absent", data={})
maps.merge(400, "settings rename", metadata={"name": "other"})
maps.change(200, "settings move", JSON, [{"op": "move", "from": "/data/c", "path": "/data/d"}])
maps.change(200, "settings copy", JSON, [{"op": "copy", "from": "/data/a", "path": "/data/e"}])
maps.change(422, "settings test", JSON, [{"op": "test", "path": "/data/a", "value": "2"}])
maps.change(422, "settings remove", JSON, [{"op": "remove", "path": "/data/absent"}])
maps.change(400, "settings malformed", JSON, {})
maps.change(415, "settings encoding", "xml", {})
maps.change(200, "settings replace", STRATEGIC, {"data": {"$patch": "replace", "a": "2"}})
maps.replace(409, "settings stale", metadata={"resourceVersion": "1"})
maps.apply(201, "shared", data={"a": "1", "b": "1", "c": "1"})
maps.apply(200, "shared omit", data={"a": "1", "b": "1"})
maps.apply(409, "shared conflict", "two", data={"a": "2"})
maps.apply(200, "shared force", "two&force=true", data={"a": "2", "b": "1"})
maps.apply(200, "shared release")

secrets = Kind("v1", "Secret")
secrets.create(201, "login", data={"a": "MQ==", "b": "MQ=="}, stringData={"a": "2"})
secrets.create(400, "encoding", data={"a": "!"})
for variety in ("tls", "basic-auth", "ssh-auth", "dockerconfigjson", "service-account-token"):
    secrets.create(422, variety, type=f"kubernetes.io/{variety}")
secrets.merge(200, "login text", stringData={"c": "3"})
secrets.merge(422, "login type", type="other")

pods = Kind("v1", "Pod")
TCP, NAME = {"tcpSocket": {"port": 80}}, {"fieldRef": {"fieldPath": "metadata.name"}}
VOLUMES = [{"name": "a"}, {"name": "b", "configMap": {"name": "settings"}}, {"name": "c", "secret": {"secretName": "login"}}]
pods.create(201, "plain", spec=pod())
pods.create(201, "latest", spec=pod({"image": "app"}, serviceAccount="default", initContainers=[container(name="init")]))
pods.create(201, "limits", spec=pod({"resources": {"limits": {"cpu": 0.1, "memory": "65536Ki"}, "requests": {"cpu": "0.0101"}}}))
pods.create(201, "probes", spec=pod({"readinessProbe": {"httpGet": {"port": 80}}, "livenessProbe": TCP}))
pods.create(201, "volumes", spec=pod({"env": [{"name": "A", "valueFrom": NAME}]}, volumes=VOLUMES))
for mistake, changes in {
    "name": {"name": "A"},
    "image": {"image": ""},
    "pull": {"imagePullPolicy": "Often"},
    "port": {"ports": [{"containerPort": 65536}]},
    "port-name": {"ports": [{"containerPort": 80, "name": "80"}]},
    "protocol": {"ports": [{"containerPort": 80, "protocol": "tcp"}]},
    "variable": {"env": variables("A=B")},
    "two-values": {"env": [{"name": "A", "value": "1", "valueFrom": NAME}]},
    "field": {"env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "spec.colour"}}}]},
    "mount": {"volumeMounts": [{"name": "absent", "mountPath": "/a"}]},
    "sub-path": {"volumeMounts": [{"name": "a", "mountPath": "/a", "subPath": "../b"}]},
    "request": {"resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}}},
    "negative": {"resources": {"limits": {"memory": -1}}},
    "resource": {"resources": {"limits": {"ram": 1}}},
    "no-handler": {"livenessProbe": {}},
    "two-handlers": {"livenessProbe": {**TCP, "exec": {"command": ["a"]}}},
    "threshold": {"livenessProbe": {**TCP, "successThreshold": 2}},
    "user": {"securityContext": {"runAsUser": -1}},
}.items():
    pods.create(422, mistake, spec=pod(changes, volumes=VOLUMES))
pods.create(400, "quantity", spec=pod({"resources": {"limits": {"memory": "1GB"}}}))
pods.create(422, "empty", spec={})
pods.create(422, "same-name", spec=pod(initContainers=[container()]))
pods.create(422, "same-volume", spec=pod(volumes=VOLUMES * 2))
pods.create(422, "init-probe", spec=pod(initContainers=[container(name="init", readinessProbe=TCP)]))
pods.create(422, "toleration", spec=pod(tolerations=[{"value": "a"}]))
pods.change(200, "plain image", STRATEGIC, {"spec": {"containers": [{"name": "app", "image": "app:2"}]}})
pods.merge(422, "plain restart", spec={"restartPolicy": "Never"})

deployments = Kind("apps/v1", "Deployment")
deployments.create(201, "web", spec=workload("web", {"env": variables("A", "B"), "ports": [{"containerPort": 80}]}))
for mistake, changes in {
    "no-selector": {"selector": None},
    "empty-selector": {"selector": {}},
    "mismatch": {"template": template("other")},
    "expression": {"selector": {"matchExpressions": [{"key": "app", "operator": "In"}]}},
    "replicas": {"replicas": -1},
    "restart": {"template": template("a", restartPolicy="Never")},
    "no-progress": {"strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": "0%"}}},
    "percentage": {"strategy": {"rollingUpdate": {"maxUnavailable": "101%"}}},
    "deadline": {"minReadySeconds": 600},
}.items():
    deployments.create(422, mistake, spec=workload("a", **changes))
for purpose, changes in {
    "image": {"image": "app:2"},
    "add": {"env": variables("C")},
    "order": {"$setElementOrder/env": [{"name": name} for name in "BAC"]},
    "delete": {"env": [{"name": "A", "$patch": "delete"}]},
    "port": {"ports": [{"containerPort": 80, "name": "http"}]},
}.items():
    deployments.change(200, f"web {purpose}", STRATEGIC, in_pods(containers=[{"name": "app", **changes}]))
deployments.change(200, "web sidecar", STRATEGIC, in_pods(containers=[container(name="side")]))
deployments.change(422, "web recreate", STRATEGIC, {"spec": {"strategy": {"type": "Recreate"}}})
deployments.change(200, "web retain", STRATEGIC, {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}})
deployments.change(200, "web remove", JSON, [{"op": "remove", "path": "/spec/template/spec/containers/0"}])
deployments.merge(200, "web scale", spec={"replicas": 0})
deployments.merge(200, "web label", metadata={"labels": {"a": "b"}})
deployments.merge(422, "web selector", spec=workload("other"))
deployments.replace(200, "web whole", spec=workload("web"))
deployments.apply(201, "applied", spec=workload("applied", {"env": variables("A", "B")}, replicas=1))
deployments.apply(200, "applied second", "two", **in_pods(containers=[{"name": "app", "env": variables("C")}]))
deployments.apply(200, "applied omit", spec=workload("applied", {"env": variables("B")}, replicas=1))
deployments.merge(200, "applied scale", spec={"replicas": 0})
deployments.apply(409, "applied conflict", spec=workload("applied", replicas=1))
deployments.apply(422, "incomplete", spec={"replicas": 1})

Kind("apps/v1", "ReplicaSet").create(201, "set", spec=workload("set"))
Kind("apps/v1", "DaemonSet").create(201, "agent", spec=workload("agent"))
Kind("apps/v1", "DaemonSet").create(422, "both", spec=workload("a", updateStrategy={"rollingUpdate": {"maxSurge": 1}}))
Kind("v1", "ReplicationController").create(201, "old", spec={"template": template("old")})
Kind("v1", "ReplicationController").create(422, "mismatch", spec={"selector": {"a": "b"}, "template": template("a")})

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Mi"}}}
sets = Kind("apps/v1", "StatefulSet")
sets.create(201, "db", spec=workload("db", serviceName="db", volumeClaimTemplates=[{"metadata": {"name": "a"}, "spec": CLAIM}]))
sets.create(201, "typed", spec=workload("typed", updateStrategy={"type": "RollingUpdate"}))
sets.create(422, "with.dot", spec=workload("a"))
sets.merge(200, "db scale", spec={"replicas": 0})
sets.merge(422, "db service", spec={"serviceName": "other"})

claims = Kind("v1", "PersistentVolumeClaim")
claims.create(201, "data", spec=CLAIM)
claims.create(422, "no-size", spec={**CLAIM, "resources": {}})
claims.create(422, "mode", spec={**CLAIM, "accessModes": ["Write"]})
claims.merge(422, "data mode", spec={"accessModes": ["ReadWriteMany"]})

jobs, JOB = Kind("batch/v1", "Job"), {"template": template("job", restartPolicy="Never")}
jobs.create(201, "once", spec=JOB)
jobs.create(201, "unlabelled", spec={"template": {"spec": pod(restartPolicy="OnFailure")}, "parallelism": 1})
jobs.create(422, "restart", spec={"template": template("a")})
jobs.create(422, "selector", spec=workload("job", **JOB))
jobs.merge(422, "once template", **in_pods(restartPolicy="OnFailure"))
jobs.merge(422, "once completions", spec={"completions": 2})

schedules = Kind("batch/v1", "CronJob")
schedules.create(201, "nightly", spec={"schedule": "*/30 1-3 ? JAN,feb *", "jobTemplate": {"spec": JOB}})
schedules.create(422, "x" * 53, spec={"schedule": "@daily", "jobTemplate": {"spec": JOB}})
schedules.merge(200, "nightly suspend", spec={"suspend": True})
schedules.merge(422, "nightly schedule", spec={"schedule": "60 * * * *"})
schedules.merge(422, "nightly zone", spec={"timeZone": "Nowhere"})

services, SERVICE = Kind("v1", "Service"), {"selector": {"app": "web"}, "ports": [{"port": 80}]}
services.create(201, "web", spec=SERVICE)
services.create(201, "headless", spec={"selector": {"app": "db"}, "clusterIP": "None"})
services.create(201, "node", spec={**SERVICE, "type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]})
services.create(201, "balanced", spec={**SERVICE, "type": "LoadBalancer", "ports": [{"port": 8080, "targetPort": "http"}]})
services.create(201, "external", spec={"type": "ExternalName", "externalName": "db.example"})
services.create(422, "1st", spec=SERVICE)
for mistake, changes in {
    "no-ports": {"ports": []},
    "unnamed": {"ports": [{"port": 80}, {"port": 81}]},
    "same-port": {"ports": [{"name": name, "port": 80} for name in "ab"]},
    "node-port": {"ports": [{"port": 80, "nodePort": 30081}]},
    "range": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 80}]},
    "type": {"type": "Public"},
    "headless-node": {"type": "NodePort", "clusterIP": "None"},
    "no-name": {"type": "ExternalName"},
}.items():
    services.create(422, mistake, spec={**SERVICE, **changes})
services.replace(200, "node keep", spec={**SERVICE, "type": "NodePort"})
services.merge(200, "node internal", spec={"type": "ClusterIP"})
services.merge(200, "balanced external", spec={"type": "ExternalName", "externalName": "db.example"})
services.merge(422, "web address", spec={"clusterIP": "None"})
services.change(200, "web ports", STRATEGIC, {"spec": {"ports": [{"port": 80, "name": "a"}, {"port": 81, "name": "b"}]}})


def routes(host="web.example", **fields):
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}, **fields}
    return {"rules": [{"host": host, "http": {"paths": [path]}}]}


ingresses = Kind("networking.k8s.io/v1", "Ingress", "ingresses")
ingresses.create(201, "web", spec=routes())
ingresses.create(422, "empty", spec={})
ingresses.create(422, "host", spec=routes("a_b"))
ingresses.create(422, "relative", spec=routes(path="a"))
ingresses.create(422, "no-type", spec=routes(pathType=None))
ingresses.create(422, "no-port", spec=routes(backend={"service": {"name": "web"}}))

policies = Kind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies")
policies.create(201, "deny", spec={})
policies.create(201, "out", spec={"egress": [{"ports": [{"port": 53}]}]})
policies.create(422, "block", spec={"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.0"}}]}]})

scalers = Kind("autoscaling/v2", "HorizontalPodAutoscaler")
SCALER = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 2}
scalers.create(201, "web", spec=SCALER)
scalers.create(422, "bounds", spec={**SCALER, "minReplicas": 3})
Kind("autoscaling/v1", "HorizontalPodAutoscaler").merge(200, "web v1", spec={"targetCPUUtilizationPercentage": 50})
scalers.merge(200, "web behaviour", spec={"behavior": {"scaleDown": {"stabilizationWindowSeconds": 60}}})

RBAC = "rbac.authorization.k8s.io/v1"
Kind("v1", "ServiceAccount").create(201, "app")
Kind(RBAC, "Role").create(201, "app:read", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}])
Kind(RBAC, "Role").create(422, "no-verbs", rules=[{"apiGroups": [""], "resources": ["pods"]}])
Kind(RBAC, "RoleBinding").create(201, "read", roleRef={"kind": "Role", "name": "a"}, subjects=[{"kind": "User", "name": "a"}])
Kind(RBAC, "RoleBinding").merge(422, "read role", roleRef={"name": "b"})
Kind("policy/v1", "PodDisruptionBudget").create(201, "web", spec={"minAvailable": "50%"})
Kind("policy/v1", "PodDisruptionBudget").merge(422, "web both", spec={"maxUnavailable": 1})
Kind("storage.k8s.io/v1", "StorageClass", "storageclasses", "").create(201, "fast", provisioner="disk.example/ssd")
Kind("networking.k8s.io/v1", "IngressClass", "ingressclasses", "").create(201, "web", spec={"controller": "web.example/a"})
DISK = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/srv/disk"}}
Kind("v1", "PersistentVolume", scope="").create(201, "disk", spec=DISK)
