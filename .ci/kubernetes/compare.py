"""compare.py <tools> <logs> [kubeconfig]: sends the requests of cases.py to a new kube-apiserver and to Roost.

Without a kubeconfig, it prints the answers of kube-apiserver.
"""

import contextlib
import json
import re
import sys
from fnmatch import fnmatchcase
from pathlib import Path

from cases import CASES
from servers import connect, start_kubernetes

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/kubernetes-differences.md"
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


def differences(real, ours, path=()):
    """Yields the path and both values of each field that differs."""
    if isinstance(real, list) and isinstance(ours, list):
        real, ours = dict(enumerate(real)), dict(enumerate(ours))
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in sorted(real.keys() | ours.keys()):
            yield from differences(real.get(key), ours.get(key), (*path, str(key)))
    elif real != ours:
        yield ".".join(path), real, ours


def causes(status):
    return {f"{cause.get('field')} {cause.get('reason')}" for cause in status.get("details", {}).get("causes", [])}


def compare(real_code, real, our_code, ours):
    if (real_code, real.get("reason")) != (our_code, ours.get("reason")):
        yield "reason", f"{real_code} {real.get('message', '')}", f"{our_code} {ours.get('message', '')}"
    elif real_code < 300:
        yield from differences(real, ours)
    # Kubernetes often reports one mistake several times, so one common cause is enough.
    elif causes(real) and not causes(real) & causes(ours):
        yield "causes", sorted(causes(real)), sorted(causes(ours))


def permitted():
    """Returns the patterns for the request and for the field in each row of the document's table."""
    rows = re.findall(r"^\| `([^`]+)` \|([^|]+)\|", DOCUMENT.read_text(), re.MULTILINE)
    return [(request, field) for request, fields in rows for field in re.findall(r"`([^`]+)`", fields)]


def run(kubernetes, roost):
    counts, failures = dict.fromkeys(permitted(), 0), 0
    for case in CASES:
        code, real = answer(kubernetes, case)
        if code != case.code:
            failures += 1
            print(f"{case.title}: the test expects {case.code} from Kubernetes, but got {code} {real.get('message', '')}")
        for field, theirs, ours in compare(code, real, *answer(roost, case)):
            rule = next((rule for rule in counts if fnmatchcase(case.title, rule[0]) and fnmatchcase(field, rule[1])), None)
            if rule:
                counts[rule] += 1
            else:
                failures += 1
                print(f"{case.title}: {field}: Kubernetes {theirs!r:.160}, Roost {ours!r:.240}")
    for (request, field), count in counts.items():
        print(f"permitted {count} times: {request}: {field}")
    print(f"{len(CASES)} requests, {failures} differences that {DOCUMENT.name} does not list")
    return failures


def main(tools, logs, kubeconfig=None):
    with contextlib.ExitStack() as stack:
        kubernetes = start_kubernetes(stack, tools, logs)
        if kubeconfig:
            sys.exit(1 if run(kubernetes, connect(tools, kubeconfig)) else 0)
        for case in CASES:
            print(json.dumps([case.title, *answer(kubernetes, case)]))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
