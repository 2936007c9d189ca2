"""compare.py <tools> <logs> [kubeconfig]: sends the requests of cases.py to a new kube-apiserver and to Roost.

Without a kubeconfig, it prints the answers of kube-apiserver.
"""

import base64
import contextlib
import http.client
import json
import re
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from fnmatch import fnmatchcase
from pathlib import Path

from cases import CASES

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/kubernetes-differences.md"
START_SECONDS = 120
# Each server generates these values, so only their presence is compared.
GENERATED = ("uid", "resourceVersion", "creationTimestamp")


class Server:
    def __init__(self, address, authority, token):
        self.address, self.token = address, token
        self.tls = ssl.create_default_context(cadata=authority)

    def send(self, method, path, body=None, content_type="application/json"):
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type, "User-Agent": "test"}
        with contextlib.closing(http.client.HTTPSConnection(self.address, context=self.tls, timeout=60)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        return response.status, json.loads(text) if text.startswith("{") else {"message": text}

    def answer(self, case):
        """Returns the status, and the error or else the object as a later read finds it."""
        code, body = self.send(case.method, case.path, case.body, case.content_type)
        if code < 300:
            _, body = self.send("GET", case.stored)
            metadata = body.get("metadata", {})
            metadata.update({key: "generated" for key in GENERATED if key in metadata})
            # An absent map is compared key by key too, so that a single annotation can be permitted.
            metadata.setdefault("annotations", {})
        return code, body


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def start_kubernetes(stack, tools, logs):
    """Starts etcd and kube-apiserver, which end with the stack."""

    def start(program, **flags):
        arguments = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
        with (logs / f"{program}.log").open("w") as log:
            process = stack.enter_context(subprocess.Popen([tools / program, *arguments], stdout=log, stderr=log))
        stack.callback(process.kill)
        return process

    work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    key, certificate, token = work / "key", work / "certificate", secrets.token_hex()
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate]
    subprocess.run([*request, "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    (work / "tokens").write_text(f"{token},test,test,system:masters\n")
    client, peer, address = free_addresses(3)
    etcd = f"http://{client}"
    start("etcd", data_dir=work / "etcd", listen_client_urls=etcd, advertise_client_urls=etcd, listen_peer_urls=f"http://{peer}")
    process = start(
        "kube-apiserver",
        etcd_servers=etcd,
        bind_address="127.0.0.1",
        advertise_address="127.0.0.1",
        secure_port=address.split(":")[1],
        endpoint_reconciler_type="none",
        service_cluster_ip_range="10.96.0.0/16",
        token_auth_file=work / "tokens",
        tls_cert_file=certificate,
        tls_private_key_file=key,
        service_account_issuer=f"https://{address}",
        service_account_key_file=key,
        service_account_signing_key_file=key,
        disable_admission_plugins="ServiceAccount,Priority,DefaultTolerationSeconds,StorageObjectInUseProtection",
    )
    server, deadline = Server(address, certificate.read_text(), token), time.monotonic() + START_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if server.send("GET", "/readyz")[0] == 200:
                return server
        time.sleep(0.2)
    sys.exit(f"kube-apiserver did not start: see {logs}/kube-apiserver.log")


def connect(tools, kubeconfig):
    view = [tools / "kubectl", "--kubeconfig", kubeconfig, "config", "view", "--flatten", "--minify", "--output=json"]
    config = json.loads(subprocess.check_output(view))
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    authority = base64.b64decode(cluster["certificate-authority-data"]).decode()
    return Server(cluster["server"].split("/")[2], authority, user["token"])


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
        code, real = kubernetes.answer(case)
        if code != case.code:
            failures += 1
            print(f"{case.title}: the test expects {case.code} from Kubernetes, but got {code} {real.get('message', '')}")
        for field, theirs, ours in compare(code, real, *roost.answer(case)):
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
            print(json.dumps([case.title, *kubernetes.answer(case)]))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
