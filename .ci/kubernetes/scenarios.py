"""The steps of the comparison with Kubernetes' controllers. Each names a result that Kubernetes must show."""

from dataclasses import dataclass

from node import FAILING_PROBE, MERGE, PROVISIONER, VOLUMES
from servers import Json

NAMESPACE = "life"
CLAIMS, PODS = (f"/api/v1/namespaces/{NAMESPACE}/{plural}" for plural in ("persistentvolumeclaims", "pods"))
DEPLOYMENTS, SETS = (f"/apis/apps/v1/namespaces/{NAMESPACE}/{plural}" for plural in ("deployments", "statefulsets"))
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"


@dataclass(frozen=True)
class Request:
    """In the path, `{NAME}` is the volume that was provisioned for the claim with this name."""

    method: str
    path: str
    body: Json | None = None
    content_type: str = "application/json"


@dataclass(frozen=True)
class Step:
    title: str
    requests: list[Request]
    expected: Json


def create(path: str, name: str, **fields: object) -> Request:
    return Request("POST", path, {"metadata": {"name": name}, **fields})


def patch(path: str, name: str, **spec: object) -> Request:
    return Request("PATCH", f"{path}/{name}", {"spec": spec}, MERGE)


def delete(path: str, name: str) -> Request:
    return Request("DELETE", f"{path}/{name}")


def claim_spec(storage_class: str, size: str = "1Gi", **fields: object) -> Json:
    return {"storageClassName": storage_class, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **fields}


def claim(name: str, storage_class: str, size: str = "1Gi", **fields: object) -> Request:
    return create(CLAIMS, name, spec=claim_spec(storage_class, size, **fields))


def volume(name: str, size: str, **fields: object) -> Request:
    source = {"path": f"/var/lib/volumes/{name}", "type": "DirectoryOrCreate"}
    spec = {"storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}, "hostPath": source}
    return Request("POST", VOLUMES, {"metadata": {"name": name, "labels": {"disk": name}}, "spec": {**spec, **fields}})


def template(app: str, version: int = 1, claim_name: str = "", **fields: object) -> Json:
    container = {"name": "app", "image": "app:1", "command": ["/busybox", "sleep", f"{version}d"], **fields}
    spec: Json = {"containers": [container], "terminationGracePeriodSeconds": 1}
    if claim_name:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim_name}}]
    return {"metadata": {"labels": {"app": app}}, "spec": spec}


def deployment(name: str, claim_name: str = "", **spec: object) -> Request:
    pods = template(name, claim_name=claim_name)
    return create(DEPLOYMENTS, name, spec={"selector": {"matchLabels": {"app": name}}, "template": pods, **spec})


def database_pods(version: int, **fields: object) -> Json:
    return template("db", version, "", volumeMounts=[{"name": "data", "mountPath": "/data"}], **fields)


def database(replicas: int, **spec: object) -> Request:
    claims = [{"metadata": {"name": "data"}, "spec": claim_spec("fast")}]
    spec |= {"selector": {"matchLabels": {"app": "db"}}, "template": database_pods(1), "volumeClaimTemplates": claims}
    return create(SETS, "db", spec={"replicas": replicas, **spec})


def step(title: str, expected: Json, *requests: Request) -> Step:
    return Step(title, list(requests), expected)


UNREADY = {"exec": FAILING_PROBE, "periodSeconds": 1}
SETUP = [
    create("/api/v1/namespaces", NAMESPACE),
    create(CLASSES, "fast", provisioner=PROVISIONER),
    create(CLASSES, "keep", provisioner=PROVISIONER, reclaimPolicy="Retain"),
    create(CLASSES, "disks", provisioner="kubernetes.io/no-provisioner"),
]

PROVISIONED = [
    step("a pod waits for its claim", {"pods.web": ["Pending"]}, deployment("web", "data")),
    step("a claim gets a volume", {"claim.data.phase": "Bound", "pods.web": ["Ready"]}, claim("data", "fast")),
    step("a claim in use is deleted", {"claim.data.deleted": True, "pods.web": ["Ready"]}, delete(CLAIMS, "data")),
    step("a new pod cannot use a deleted claim", {"pods.web": ["Pending", "Ready"]}, patch(DEPLOYMENTS, "web", replicas=2)),
    step("a deleted claim goes with its pods", {"claim.data.phase": None, "volume.{data}.phase": None}, delete(DEPLOYMENTS, "web")),
    step("a class retains volumes", {"volume.{kept}.policy": "Retain"}, claim("kept", "keep")),
    step("a retained volume is released", {"volume.{kept}.phase": "Released"}, delete(CLAIMS, "kept")),
    step("a released volume is offered again", {"volume.{kept}.phase": "Available"}, patch(VOLUMES, "{kept}", claimRef=None)),
    step("another claim takes a retained volume", {"claim.next.volume": "{kept}"}, claim("next", "keep")),
    step("a volume's policy changes", {"volume.{kept}.policy": "Delete"}, patch(VOLUMES, "{kept}", persistentVolumeReclaimPolicy="Delete")),
    step("the changed policy deletes the volume", {"volume.{kept}.phase": None}, delete(CLAIMS, "next")),
]

RESERVED = {"namespace": NAMESPACE, "name": "mine"}
PREPARED = [
    step("a claim waits for a volume", {"claim.first.phase": "Pending"}, claim("first", "disks", "2Gi")),
    step("a small volume stays free", {"volume.small.phase": "Available", "claim.first.phase": "Pending"}, volume("small", "1Gi")),
    step("a later volume is bound", {"claim.first.volume": "large", "claim.first.size": "5Gi"}, volume("large", "5Gi")),
    step("more volumes are offered", {"volume.third.phase": "Available"}, volume("medium", "3Gi"), volume("third", "4Gi")),
    step("a selector chooses", {"claim.chosen.volume": "third"}, claim("chosen", "disks", selector={"matchLabels": {"disk": "third"}})),
    step("the smallest volume is chosen", {"claim.any.volume": "small"}, claim("any", "disks")),
    step("a volume is not bound twice", {"claim.late.phase": "Pending"}, claim("late", "disks", volumeName="small")),
    step("access modes must match", {"claim.many.phase": "Pending"}, claim("many", "disks", accessModes=["ReadWriteMany"])),
    step("a claim names its volume", {"claim.named.volume": "medium"}, claim("named", "disks", volumeName="medium")),
    step("a volume is reserved", {"volume.own.phase": "Available"}, volume("own", "1Gi", claimRef=RESERVED)),
    step("others leave a reserved volume", {"claim.other.phase": "Pending"}, claim("other", "disks")),
    step("a claim takes its reserved volume", {"claim.mine.volume": "own"}, claim("mine", "disks")),
    step("a bound volume is deleted", {"volume.own.deleted": True, "claim.mine.phase": "Bound"}, delete(VOLUMES, "own")),
    step("a deleted volume goes with its claim", {"volume.own.phase": None}, delete(CLAIMS, "mine")),
    step("a released volume is not bound", {"volume.small.phase": "Released", "claim.late.phase": "Pending"}, delete(CLAIMS, "any")),
    step(
        "the prepared volumes are removed",
        {"volume.large.phase": None},
        *(delete(CLAIMS, name) for name in ("first", "chosen", "late", "many", "named", "other")),
        *(delete(VOLUMES, name) for name in ("small", "medium", "third", "large")),
    ),
]

RETENTION = {"whenScaled": "Delete", "whenDeleted": "Delete"}
STATEFUL = [
    step("a claim is prepared", {"claim.data-db-1.size": "2Gi"}, claim("data-db-1", "fast", "2Gi")),
    step("a set uses a prepared claim", {"set.db.readyReplicas": 3, "claim.data-db-1.size": "2Gi"}, database(3)),
    step("a smaller set keeps its claims", {"set.db.replicas": 2, "claim.data-db-2.phase": "Bound"}, patch(SETS, "db", replicas=2)),
    step("an unused claim is deleted", {"claim.data-db-2.phase": None}, delete(CLAIMS, "data-db-2")),
    step("a set's claim is deleted in use", {"claim.data-db-1.deleted": True}, delete(CLAIMS, "data-db-1")),
    step("a new pod gets a new claim", {"claim.data-db-1.size": "1Gi", "set.db.readyReplicas": 2}, delete(PODS, "db-1")),
    step(
        "a partition limits a rollout",
        {"set.db.updatedReplicas": 1, "set.db.complete": False},
        patch(SETS, "db", template=database_pods(2), updateStrategy={"rollingUpdate": {"partition": 1}}),
    ),
    step("a set completes a rollout", {"set.db.complete": True}, patch(SETS, "db", updateStrategy={"rollingUpdate": {"partition": 0}})),
    step(
        "an unready pod stops a set's rollout",
        {"pods.db": ["Ready", "Running"], "set.db.updatedReplicas": 1},
        patch(SETS, "db", template=database_pods(3, readinessProbe=UNREADY)),
    ),
    step("a deleted set keeps its claims", {"pods.db": None, "claim.data-db-0.phase": "Bound"}, delete(SETS, "db")),
    step("a set has a retention policy", {"set.db.readyReplicas": 2}, database(2, persistentVolumeClaimRetentionPolicy=RETENTION)),
    step("scaling deletes a claim", {"claim.data-db-1.phase": None}, patch(SETS, "db", replicas=1)),
    step("deleting a set deletes its claims", {"claim.data-db-0.phase": None}, delete(SETS, "db")),
]

PROGRESS, REVISION = "deployment.web.Progressing", "deployment.web.revision"
COMPLETE = "True NewReplicaSetAvailable"
RECREATE = {"type": "Recreate", "rollingUpdate": None}
ROLLOUTS = [
    step("a deployment starts", {PROGRESS: COMPLETE, REVISION: "1"}, deployment("web", replicas=4)),
    step("a rollout completes", {PROGRESS: COMPLETE, REVISION: "2"}, patch(DEPLOYMENTS, "web", template=template("web", 2))),
    step(
        "unready pods stop a rollout",
        {PROGRESS: "True ReplicaSetUpdated", "deployment.web.readyReplicas": 3},
        patch(DEPLOYMENTS, "web", template=template("web", 3, readinessProbe=UNREADY)),
    ),
    step("the deadline passes", {PROGRESS: "False ProgressDeadlineExceeded"}, patch(DEPLOYMENTS, "web", progressDeadlineSeconds=5)),
    step(
        "a rollout is undone",
        {PROGRESS: COMPLETE, REVISION: "4"},
        patch(DEPLOYMENTS, "web", template=template("web", 2), progressDeadlineSeconds=600),
    ),
    step("a deployment is paused", {PROGRESS: "Unknown DeploymentPaused"}, patch(DEPLOYMENTS, "web", paused=True)),
    step("a paused one keeps its pods", {"deployment.web.updatedReplicas": 0}, patch(DEPLOYMENTS, "web", template=template("web", 4))),
    step("a deployment is resumed", {PROGRESS: COMPLETE, REVISION: "5"}, patch(DEPLOYMENTS, "web", paused=False)),
    step(
        "recreated pods are unready",
        {"deployment.web.Available": "False MinimumReplicasUnavailable", "deployment.web.updatedReplicas": 4},
        patch(DEPLOYMENTS, "web", template=template("web", 5, readinessProbe=UNREADY), strategy=RECREATE),
    ),
    step("a deployment has no pods", {"deployment.web.replicas": 0}, patch(DEPLOYMENTS, "web", replicas=0)),
]

STEPS = [Step("the namespace and classes are created", SETUP, {}), *PROVISIONED, *PREPARED, *STATEFUL, *ROLLOUTS]
