"""operators.py <tools> <logs> <kubeconfig>: sends the requests of operator_cases to Roost, and to Kubernetes with RBAC and controllers."""

import contextlib
import json
import re
import sys
import time
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from differences import Report, compare
from operator_cases import NAMESPACE, Case, Lookup, access, custom, deletion
from servers import Json, Server, connect, start_kubernetes

CASES = [*custom.CASES, *access.CASES, *deletion.CASES]
# Kubernetes' garbage collector looks for new kinds every 30 s.
WAIT_SECONDS = 60
# Each server generates these values, so only their presence is compared.
GENERATED = ("uid", "resourceVersion", "creationTimestamp", "deletionTimestamp", "lastTransitionTime")


class Client:
    def __init__(self, server: Server, cache_seconds: float = 0) -> None:
        """cache_seconds is the time that a definition, role or binding may need to take effect."""
        self.server, self.cache_seconds, self.tokens = server, cache_seconds, {"": server.token}
        for name in (NAMESPACE, "other"):
            server.send("POST", "/api/v1/namespaces", {"metadata": {"name": name}})

    def token(self, account: str) -> str:
        if account not in self.tokens:
            self.tokens[account] = self.server.send("POST", f"{access.accounts.path}/{account}/token", {})[1]["status"]["token"]
        return self.tokens[account]

    def look_up(self, lookup: Lookup) -> object:
        return self.server.send("GET", lookup.path)[1].get("metadata", {}).get(lookup.key)

    def answer(self, case: Case) -> tuple[int, Json]:
        body = json.loads(json.dumps(case.body, default=self.look_up))
        headers, deadline = {"Authorization": f"Bearer {self.token(case.account)}", **case.headers}, time.monotonic() + WAIT_SECONDS
        while True:
            code, answer, warnings = self.server.exchange(case.method, case.path, body, headers)
            if code == case.code or not case.waits or time.monotonic() > deadline:
                break
            time.sleep(0.2)
        if code < 300 and (case.waits or (case.method != "GET" and re.match("/apis/(apiextensions|rbac)", case.path))):
            time.sleep(self.cache_seconds)
        if answer == {"message": "404 page not found\n"}:
            answer["reason"] = "NotFound"
        return code, comparable(answer) | {"warnings": sorted(warnings)}


def comparable(value: Any, key: str = "") -> Any:
    """Removes what depends on the server or the time, including the order of some lists."""
    if key in GENERATED and value:
        return "generated"
    if key == "managedFields":
        return {f"{one['manager']}/{one['operation']}/{one.get('subresource', '')}": comparable(one["fieldsV1"]) for one in value}
    if key == "f:ownerReferences":
        return len(value)
    if key == "resources" and isinstance(value[0], dict):
        return {one["name"]: one | {"verbs": sorted(one["verbs"])} for one in value}
    if key == "field":
        # Kubernetes reports what all versions of a definition share under the paths of its removed API, v1beta1.
        return re.sub(r"^spec\.versions\[0]", "spec", value).replace("spec.schema.", "spec.validation.")
    if isinstance(value, dict):
        return {name: comparable(field, name) for name, field in value.items()}
    return [comparable(item) for item in value] if isinstance(value, list) else value


def differences(case: Case, real: tuple[int, Json], ours: tuple[int, Json]) -> Iterator[tuple[str, object, object]]:
    if real[0] != case.code or (case.allowed is not None and real[1]["status"]["allowed"] != case.allowed):
        yield "the test expects another answer", real, ours
    for field, *values in compare(*real, *ours):
        # A missing parent hides the fields that the pattern selects.
        depth = field.count(".") + 1
        patterns = ("reason", "causes", case.fields, ".".join(case.fields.split(".")[:depth]))
        if any(fnmatchcase(field, pattern) for pattern in patterns):
            yield field, values[0], values[1]


def main(tools: Path, logs: Path, kubeconfig: Path) -> int:
    with contextlib.ExitStack() as stack:
        kubernetes = Client(start_kubernetes(stack, tools, logs, controllers=True), cache_seconds=1)
        roost, report = Client(connect(tools, kubeconfig)), Report("Permitted differences for operators")
        for case in CASES:
            report.add(case.title, differences(case, kubernetes.answer(case), roost.answer(case)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:])))
