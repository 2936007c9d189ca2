"""Stands in for the scheduler, the kubelet and a storage provisioner beside a real control plane. It runs no containers."""

from servers import Json, Server

NAME = "s1"
PROVISIONER = "roost"
# A pod with this readiness probe never becomes ready.
FAILING_PROBE = {"command": ["/busybox", "false"]}
MERGE = "application/merge-patch+json"
VOLUMES = "/api/v1/persistentvolumes"


def run_once(server: Server) -> None:
    claims = server.items("/api/v1/persistentvolumeclaims")
    for claim in claims:
        provision(server, claim)
    for volume in server.items(VOLUMES):
        spec = volume["spec"]
        if "csi" in spec and (volume["status"].get("phase"), spec["persistentVolumeReclaimPolicy"]) == ("Released", "Delete"):
            server.send("DELETE", f"{VOLUMES}/{volume['metadata']['name']}")
    bound = [claim["metadata"] for claim in claims if claim["status"]["phase"] == "Bound"]
    usable = {(claim["namespace"], claim["name"]) for claim in bound if "deletionTimestamp" not in claim}
    for pod in server.items("/api/v1/pods"):
        advance(server, pod, usable)


def provision(server: Server, claim: Json) -> None:
    metadata, request = claim["metadata"], claim["spec"]
    if "volumeName" in request or metadata.get("annotations", {}).get("volume.kubernetes.io/storage-provisioner") != PROVISIONER:
        return
    _, storage_class = server.send("GET", f"/apis/storage.k8s.io/v1/storageclasses/{request['storageClassName']}")
    spec = {
        "accessModes": request["accessModes"],
        "capacity": request["resources"]["requests"],
        "storageClassName": request["storageClassName"],
        "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"],
        "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
        "csi": {"driver": PROVISIONER, "volumeHandle": metadata["uid"]},
    }
    annotations = {"pv.kubernetes.io/provisioned-by": PROVISIONER}
    server.send("POST", VOLUMES, {"metadata": {"name": f"pvc-{metadata['uid']}", "annotations": annotations}, "spec": spec})


def advance(server: Server, pod: Json, usable_claims: set[tuple[str, str]]) -> None:
    """Takes the next step with a pod: it is placed, started or removed."""
    metadata, spec = pod["metadata"], pod["spec"]
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
    if "deletionTimestamp" in metadata:
        server.send("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})
    elif "nodeName" not in spec:
        sources = [volume["persistentVolumeClaim"] for volume in spec.get("volumes", []) if "persistentVolumeClaim" in volume]
        if all((metadata["namespace"], source["claimName"]) in usable_claims for source in sources):
            server.send("POST", f"{path}/binding", {"metadata": {"name": metadata["name"]}, "target": {"name": NAME}})
    elif pod["status"]["phase"] == "Pending":
        is_ready = all(one.get("readinessProbe", {}).get("exec") != FAILING_PROBE for one in spec["containers"])
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": metadata["creationTimestamp"]}
        server.send("PATCH", f"{path}/status", {"status": {"phase": "Running", "conditions": [ready]}}, MERGE)
