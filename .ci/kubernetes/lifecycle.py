"""lifecycle.py <tools> <logs> <kubeconfig>: takes the steps of scenarios.py in Roost and in Kubernetes with its controllers.

After each step, both must settle on the same claims, volumes, pods and status of workloads.
"""

import contextlib
import sys
import time
from pathlib import Path

import node
from scenarios import CLAIMS, DEPLOYMENTS, PODS, SETS, STEPS, Request, Step
from servers import Json, Server, connect, start_kubernetes

# Both clusters must agree for this long. It exceeds the 2 s for which Roost watches a new pod.
QUIET_SECONDS = 3
STEP_SECONDS = 60
COUNTS = ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas")


class Cluster:
    def __init__(self, server: Server) -> None:
        self.server = server
        # The generated name of each provisioned volume, and the placeholder with the name of its first claim.
        self.placeholders: dict[str, str] = {}

    def send(self, request: Request) -> int:
        path = request.path
        for name, placeholder in reversed(self.placeholders.items()):
            path = path.replace(placeholder, name)
        return self.server.send(request.method, path, request.body, request.content_type)[0]

    def observe(self) -> Json:
        """Returns what a user sees, as one flat map."""
        objects = {**self.volumes(), **self.claims(), **self.deployments(), **self.sets()}
        seen = {f"{name}.{key}": value for name, fields in objects.items() for key, value in fields.items()}
        for pod in self.server.items(PODS):
            is_ready = ("Ready", "True") in [(one["type"], one["status"]) for one in pod["status"].get("conditions", [])]
            state = "Terminating" if is_deleted(pod) else "Ready" if is_ready else pod["status"]["phase"]
            key = f"pods.{pod['metadata']['labels']['app']}"
            seen[key] = sorted([*seen.get(key, []), state])
        return seen

    def volumes(self) -> dict[str, Json]:
        seen = {}
        for volume in self.server.items(node.VOLUMES):
            name, spec = volume["metadata"]["name"], volume["spec"]
            claim = spec.get("claimRef", {}).get("name")
            if "csi" in spec:
                name = self.placeholders.setdefault(name, f"{{{claim}}}")
            policy, phase = spec["persistentVolumeReclaimPolicy"], volume["status"].get("phase")
            seen[f"volume.{name}"] = {"phase": phase, "deleted": is_deleted(volume), "claim": claim, "policy": policy}
        return seen

    def claims(self) -> dict[str, Json]:
        seen = {}
        for claim in self.server.items(CLAIMS):
            volume, status = claim["spec"].get("volumeName"), claim["status"]
            seen[f"claim.{claim['metadata']['name']}"] = {
                "phase": status["phase"],
                "deleted": is_deleted(claim),
                "volume": self.placeholders.get(volume, volume),
                "class": claim["spec"].get("storageClassName"),
                "size": status.get("capacity", {}).get("storage"),
                "modes": status.get("accessModes"),
            }
        return seen

    def deployments(self) -> dict[str, Json]:
        seen = {}
        for one in self.server.items(DEPLOYMENTS):
            fields = counts(one, "unavailableReplicas")
            fields["revision"] = one["metadata"].get("annotations", {}).get("deployment.kubernetes.io/revision")
            fields |= {each["type"]: f"{each['status']} {each['reason']}" for each in one["status"].get("conditions", [])}
            seen[f"deployment.{one['metadata']['name']}"] = fields
        return seen

    def sets(self) -> dict[str, Json]:
        seen = {}
        for one in self.server.items(SETS):
            is_complete = one["status"].get("currentRevision") == one["status"].get("updateRevision")
            seen[f"set.{one['metadata']['name']}"] = {**counts(one, "currentReplicas"), "complete": is_complete}
        return seen


def is_deleted(document: Json) -> bool:
    return "deletionTimestamp" in document["metadata"]


def counts(workload: Json, extra: str) -> Json:
    status = workload["status"]
    is_observed = status.get("observedGeneration") == workload["metadata"]["generation"]
    return {"observed": is_observed, **{key: status.get(key, 0) for key in (*COUNTS, extra)}}


def problems(step: Step, real: Json, ours: Json) -> list[str]:
    unmet = {key: value for key, value in step.expected.items() if real.get(key) != value}
    different = [key for key in sorted(real.keys() | ours.keys()) if real.get(key) != ours.get(key)]
    return [
        *(f"{key}: the test expects {value!r} from Kubernetes, but got {real.get(key)!r}" for key, value in unmet.items()),
        *(f"{key}: Kubernetes {real.get(key)!r}, Roost {ours.get(key)!r}" for key in different),
    ]


def take(step: Step, kubernetes: Cluster, roost: Cluster) -> list[str]:
    """Returns the differences that remain after a step."""
    for request in step.requests:
        codes = kubernetes.send(request), roost.send(request)
        if max(codes) >= 300:
            return [f"{request.method} {request.path}: Kubernetes {codes[0]}, Roost {codes[1]}"]
    begun = changed = time.monotonic()
    earlier = None
    while True:
        node.run_once(kubernetes.server)
        seen, now = (kubernetes.observe(), roost.observe()), time.monotonic()
        if seen != earlier:
            earlier, changed = seen, now
        found = problems(step, *seen)
        if now - changed > QUIET_SECONDS and not found:
            return []
        if now - begun > STEP_SECONDS:
            return found or ["the clusters did not settle"]
        time.sleep(0.2)


def main(tools: Path, logs: Path, kubeconfig: Path) -> int:
    failures = 0
    with contextlib.ExitStack() as stack:
        kubernetes, roost = Cluster(start_kubernetes(stack, tools, logs, controllers=True)), Cluster(connect(tools, kubeconfig))
        for step in STEPS:
            found = take(step, kubernetes, roost)
            failures += bool(found)
            print(f"{'FAILED' if found else 'ok'}: {step.title}", *found, sep="\n    ", flush=True)
    print(f"{len(STEPS)} steps, {failures} with differences")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:])))
