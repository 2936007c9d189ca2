#!/usr/bin/python3
"""Stands in for the programs of Helm charts. Its arguments select the API calls that the real program makes during an installation.

Unless it stands in for a hook or an init container, it then answers probes and admission reviews on the ports in STAND_IN_PORTS.
"""

import base64
import contextlib
import json
import os
import secrets
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from cluster_api import ACCOUNT, Json, send

FLAGS = dict(argument[2:].split("=", 1) for argument in sys.argv if argument.startswith("--") and "=" in argument)
VALIDATING, MUTATING = (f"/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations" for kind in ("validating", "mutating"))
TLS_KEYS = ("ca.crt", "tls.crt", "tls.key")
ATTEMPTS = 60
# Most charts make the root file system read-only.
SCRATCH = Path(tempfile.mkdtemp(dir="/dev/shm"))


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def collection(plural: str, group: str = "api/v1") -> str:
    return f"/{group}/namespaces/{(ACCOUNT / 'namespace').read_text()}/{plural}"


def issue(hosts: str, keys: tuple[str, ...] = TLS_KEYS) -> Json:
    """Returns a Secret's data with a new CA, a certificate and its key, and leaves the files in SCRATCH."""
    request = "openssl req -config /dev/null -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    names = ",".join(f"DNS:{host}" for host in hosts.split(","))
    for options in (
        "-subj /CN=ca -keyout ca.key -out ca.crt -addext basicConstraints=critical,CA:TRUE",
        f"-subj /CN=server -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext subjectAltName={names}",
    ):
        subprocess.run(f"{request} {options}".split(), cwd=SCRATCH, check=True)
    return {key: encode((SCRATCH / file).read_bytes()) for key, file in zip(keys, TLS_KEYS, strict=True)}


def ensure_secret(name: str, data: Json) -> Json:
    """Creates a Secret or fills an empty one, and returns the stored data."""
    path = collection("secrets")
    secret = send("GET", f"{path}/{name}") or send("POST", path, {"metadata": {"name": name}, "data": data})
    return dict(secret.get("data") or send("PUT", f"{path}/{name}", secret | {"data": data})["data"])


def set_authority(path: str, name: str, authority: str) -> None:
    configuration = send("GET", f"{path}/{name}")
    for webhook in configuration["webhooks"]:
        webhook["clientConfig"]["caBundle"] = authority
    send("PUT", f"{path}/{name}", configuration)


def create_certificate() -> None:
    ensure_secret(FLAGS["secret-name"], issue(FLAGS["host"], ("ca", "cert", "key")))


def patch_webhooks() -> None:
    authority = send("GET", f"{collection('secrets')}/{FLAGS['secret-name']}")["data"]["ca"]
    for path in [VALIDATING] if FLAGS.get("patch-mutating") == "false" else [VALIDATING, MUTATING]:
        set_authority(path, FLAGS["webhook-name"], authority)


def create_redis_password() -> None:
    ensure_secret("argocd-redis", {"auth": encode(secrets.token_hex().encode())})


def check_cert_manager() -> None:
    spec = {"request": encode(b"request"), "issuerRef": {"name": "check"}}
    request = {"apiVersion": "cert-manager.io/v1", "kind": "CertificateRequest", "metadata": {"generateName": "check-"}, "spec": spec}
    created = send("POST", collection("certificaterequests", "apis/cert-manager.io/v1") + "?dryRun=All", request)
    print("the webhook added the user", created["spec"]["username"])


def publish_serving_certificate() -> None:
    for key, value in ensure_secret(FLAGS["dynamic-serving-ca-secret-name"], issue(FLAGS["dynamic-serving-dns-names"])).items():
        (SCRATCH / key).write_bytes(base64.b64decode(value))


def inject_authorities() -> None:
    leases = f"/apis/coordination.k8s.io/v1/namespaces/{FLAGS['leader-election-namespace']}/leases"
    lease = "cert-manager-cainjector-leader-election"
    if not send("GET", f"{leases}/{lease}"):
        send("POST", leases, {"metadata": {"name": lease}, "spec": {"holderIdentity": socket.gethostname()}})
    authority = send("GET", f"{collection('secrets')}/cert-manager-webhook-ca")["data"]["ca.crt"]
    for path in VALIDATING, MUTATING:
        set_authority(path, "cert-manager-webhook", authority)


def control_certificates() -> None:
    data = ensure_secret(FLAGS["secret-name"], issue(f"{FLAGS['service-name']}.{FLAGS['service-namespace']}.svc"))
    for name in "secretstore-validate", "externalsecret-validate":
        set_authority(VALIDATING, name, data["ca.crt"])


def list_config_maps() -> None:
    print(len(send("GET", f"{collection('configmaps')}?labelSelector={os.environ['LABEL']}")["items"]), "ConfigMaps")


def retry(action: Callable[[], None]) -> None:
    """Repeats an action that needs the work of another pod."""
    for _ in range(ATTEMPTS):
        try:
            return action()
        except (OSError, KeyError) as error:
            print(repr(error), flush=True)
            time.sleep(2)
    sys.exit(f"{action.__name__} failed")


def server_context() -> ssl.SSLContext:
    """Loads the certificate that the flags name, or else the one in SCRATCH."""
    folder = Path(FLAGS.get("cert-dir", SCRATCH))
    certificate = FLAGS.get("validating-webhook-certificate") or FLAGS.get("web.cert-file") or folder / "tls.crt"
    key = FLAGS.get("validating-webhook-key") or FLAGS.get("web.key-file") or folder / "tls.key"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


class Handler(BaseHTTPRequestHandler):
    def setup(self) -> None:
        is_tls = self.request.recv(1, socket.MSG_PEEK) == b"\x16"
        if is_tls:
            self.request = server_context().wrap_socket(self.request, server_side=True)
        super().setup()

    def reply(self, media_type: str, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        self.reply("text/plain", f'stand_in{{host="{socket.gethostname()}",path="{self.path}"}} 1\n')

    def do_POST(self) -> None:
        """Denies objects with the name `denied`, and records the user in a CertificateRequest."""
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        response = {"uid": request["uid"], "allowed": True}
        if request.get("name") == "denied":
            response |= {"allowed": False, "status": {"message": "the stand-in denies it"}}
        elif self.path.startswith("/mutate") and request["kind"]["kind"] == "CertificateRequest":
            patch = [{"op": "add", "path": "/spec/username", "value": request["userInfo"]["username"]}]
            response |= {"patchType": "JSONPatch", "patch": encode(json.dumps(patch).encode())}
        self.reply("application/json", json.dumps(review | {"response": response}))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128


def serve(command: str) -> None:
    if "dynamic-serving-ca-secret-name" in FLAGS:
        publish_serving_certificate()
    elif "cainjector" in socket.gethostname():
        retry(inject_authorities)
    elif command == "certcontroller":
        retry(control_certificates)
    else:
        issue("localhost")
    for port in os.environ.get("STAND_IN_PORTS", "").split():
        # Another container of the pod may have the port, or it may need root.
        with contextlib.suppress(OSError):
            threading.Thread(target=Server(("", int(port)), Handler).serve_forever, daemon=True).start()
    threading.Event().wait()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    command = "".join(sys.argv[1:2])
    hooks = {"create": create_certificate, "patch": patch_webhooks, "admin": create_redis_password}
    if command in hooks:
        hooks[command]()
    elif command == "check":
        retry(check_cert_manager)
    elif os.environ.get("METHOD") == "LIST":
        list_config_maps()
    else:
        serve(command)


if __name__ == "__main__":
    main()
