"""compare.py <tools> <logs> [kubeconfig]: sends the requests of cases.py to a new kube-apiserver and to Roost.

Without a kubeconfig, it prints the answers of kube-apiserver.
"""

import contextlib
import json
import sys
from pathlib import Path

from cases import CASES
from differences import Report, compare
from servers import connect, start_kubernetes

# Each server generates these values, so only their presence is compared.
GENERATED = ("uid", "resourceVersion", "creationTimestamp")


def answer(server, case):
    """Returns the status, and the error or else the object as a later read finds it."""
    code, body = server.send(case.method, case.path, case.body, case.content_type)
    if code < 300:
        _, body = server.send("GET", case.stored)
        metadata = body.get("metadata", {})
        metadata.update({key: "generated" for key in GENERATED if key in metadata})
        # An absent map is compared key by key too, so that a single annotation can be permitted.
        metadata.setdefault("annotations", {})
    return code, body


def run(kubernetes, roost):
    report = Report("Permitted differences")
    for case in CASES:
        code, real = answer(kubernetes, case)
        if code != case.code:
            report.fail(f"{case.title}: the test expects {case.code} from Kubernetes, but got {code} {real.get('message', '')}")
        report.add(case.title, compare(code, real, *answer(roost, case)))
    return report.finish()


def main(tools, logs, kubeconfig=None):
    with contextlib.ExitStack() as stack:
        kubernetes = start_kubernetes(stack, tools, logs)
        if kubeconfig:
            sys.exit(run(kubernetes, connect(tools, kubeconfig)))
        for case in CASES:
            print(json.dumps([case.title, *answer(kubernetes, case)]))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
