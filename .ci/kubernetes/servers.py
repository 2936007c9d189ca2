"""Starts a Kubernetes control plane, and connects to it and to Roost."""

import base64
import contextlib
import http.client
import json
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

START_SECONDS = 120
# The controllers for nodes are left out, because the control plane has no kubelet.
CONTROLLERS = ["deployment", "replicaset", "statefulset", "garbagecollector", "persistentvolume-binder", "pvc-protection", "pv-protection"]
CONTROLLERS += ["clusterrole-aggregation"]
Json = dict[str, Any]


class Server:
    def __init__(self, address: str, authority: str, token: str) -> None:
        self.address, self.token = address, token
        self.tls = ssl.create_default_context(cadata=authority)

    def send(self, method: str, path: str, body: object = None, content_type: str = "application/json") -> tuple[int, Json]:
        return self.exchange(method, path, body, {"Content-Type": content_type})[:2]

    def exchange(self, method: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, Json, list[str]]:
        """Returns the status, the body and the warnings."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json", "User-Agent": "test", **headers}
        with contextlib.closing(http.client.HTTPSConnection(self.address, context=self.tls, timeout=60)) as connection:
            # The comment keeps a server from reading YAML as JSON.
            prefix = "# YAML\n" if headers["Content-Type"] == "application/yaml" else ""
            connection.request(method, path, None if body is None else prefix + json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        return response.status, json.loads(text) if text.startswith("{") else {"message": text}, response.headers.get_all("Warning", [])

    def items(self, path: str) -> list[Json]:
        return list(self.send("GET", path)[1]["items"])


def free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def start_kubernetes(stack: contextlib.ExitStack, tools: Path, logs: Path, controllers: bool = False) -> Server:
    """Starts etcd, kube-apiserver and optionally kube-controller-manager, which end with the stack."""

    def start(program: str, **flags: object) -> subprocess.Popen[bytes]:
        arguments = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
        with (logs / f"{program}.log").open("w") as log:
            process = stack.enter_context(subprocess.Popen([str(tools / program), *arguments], stdout=log, stderr=log))
        stack.callback(process.kill)
        return process

    work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    key, certificate, token = work / "key", work / "certificate", secrets.token_hex()
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*request, "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    (work / "tokens").write_text(f"{token},test,test,system:masters\n")
    client, peer, address = free_addresses(3)
    etcd = f"http://{client}"
    start("etcd", data_dir=work / "etcd", listen_client_urls=etcd, advertise_client_urls=etcd, listen_peer_urls=f"http://{peer}")
    disabled = ["ServiceAccount", "Priority", "DefaultTolerationSeconds"]
    process = start(
        "kube-apiserver",
        etcd_servers=etcd,
        bind_address="127.0.0.1",
        advertise_address="127.0.0.1",
        secure_port=address.split(":")[1],
        endpoint_reconciler_type="none",
        service_cluster_ip_range="10.96.0.0/16",
        authorization_mode="RBAC",
        token_auth_file=work / "tokens",
        tls_cert_file=certificate,
        tls_private_key_file=key,
        service_account_issuer=f"https://{address}",
        service_account_key_file=key,
        service_account_signing_key_file=key,
        disable_admission_plugins=",".join(disabled if controllers else [*disabled, "StorageObjectInUseProtection"]),
    )
    server, deadline = Server(address, certificate.read_text(), token), time.monotonic() + START_SECONDS
    while not is_ready(server):
        if process.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"kube-apiserver did not start: see {logs}/kube-apiserver.log")
        time.sleep(0.2)
    if controllers:
        config = {
            "clusters": [{"name": "test", "cluster": {"server": f"https://{address}", "certificate-authority": str(certificate)}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (work / "config").write_text(json.dumps(config))
        start(
            "kube-controller-manager",
            kubeconfig=work / "config",
            controllers=",".join(CONTROLLERS),
            leader_elect="false",
            secure_port=0,
            pvclaimbinder_sync_period="1s",
        )
    return server


def is_ready(server: Server) -> bool:
    try:
        return server.send("GET", "/readyz")[0] == 200
    except OSError:
        return False


def connect(tools: Path, kubeconfig: Path) -> Server:
    view = [str(tools / "kubectl"), "--kubeconfig", str(kubeconfig), "config", "view", "--flatten", "--minify", "--output=json"]
    config = json.loads(subprocess.check_output(view))
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    authority = base64.b64decode(cluster["certificate-authority-data"]).decode()
    return Server(cluster["server"].split("/")[2], authority, user["token"])
