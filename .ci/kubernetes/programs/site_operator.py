"""A kopf operator that runs a Deployment for each Site."""

from typing import Any

import kopf
from cluster_api import send


@kopf.on.create("sites")
@kopf.on.update("sites", field="spec")
def deploy(name: str, namespace: str, body: kopf.Body, patch: kopf.Patch, **_: Any) -> None:
    """Applies a Deployment that the Site owns, and a ConfigMap that only the finalizer removes."""
    labels, replicas = {"site": name}, body.spec["replicas"]
    container = {"name": "web", "image": "operator", "imagePullPolicy": "Never", "command": ["httpd", "-f"]}
    template = {"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]}}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
    }
    kopf.adopt(deployment)
    record = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    for group, plural, child in ("apis/apps/v1", "deployments", deployment), ("api/v1", "configmaps", record):
        send("PATCH", f"/{group}/namespaces/{namespace}/{plural}/{name}?fieldManager=sites", child, "apply-patch+yaml")
    patch.status["replicas"] = replicas
    kopf.info(body, reason="Deployed", message="the deployment succeeded")


@kopf.on.delete("sites")
def clean_up(name: str, namespace: str, **_: Any) -> None:
    send("DELETE", f"/api/v1/namespaces/{namespace}/configmaps/{name}")
