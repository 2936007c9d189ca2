"""A webhook that does what an object's label `mode` says, and a web server for the proxy."""

import base64
import json
import os
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs

held, released = threading.Event(), threading.Event()


def review(request: dict[str, Any], is_mutating: bool) -> dict[str, Any]:
    subject = request["object"] or request["oldObject"]
    labels = subject["metadata"].get("labels", {})
    mode, operation = labels.get("mode"), request["operation"]
    if is_mutating:
        changes: dict[str, object] = {"/metadata/labels/mutated": "yes"}
        if subject["kind"] == "Scale":
            changes = {"/spec/replicas": 1}
        elif subject["kind"] == "Widget" and "spec" not in subject:
            changes["/spec"] = {"size": 3, "unknown": 1}
        patch = json.dumps([{"op": "add", "path": path, "value": value} for path, value in changes.items()])
        return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
    if mode == "slow":
        time.sleep(3)
    if mode == "hold":
        held.set()
        released.wait(20)
    facts = [operation, subject["kind"], subject["apiVersion"], request.get("subResource", "-"), str(request["dryRun"])]
    is_denied = mode == "deny" or (mode == "keep" and operation == "DELETE") or (mode == "hold" and "other" in labels)
    return {
        "allowed": not is_denied,
        "status": {"code": 403, "message": "x" * 4_000_000 if mode == "large" else f"mutated={labels.get('mutated')}"},
        "warnings": [" ".join(facts)] if mode in ("warn", None) else [],
    }


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, status: int, body: bytes, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Connection": "close", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path != "/echo":
            message = json.loads(body)
            request = message.pop("request")
            message["response"] = {"uid": request["uid"], **review(request, self.path.startswith("/mutate"))}
            body = json.dumps(message).encode()
        self.answer(200, body)

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if self.headers["Upgrade"]:
            self.answer(101, b"", Connection="Upgrade", Upgrade="upper")
            self.wfile.write(self.rfile.readline().upper())
            self.close_connection = True
        elif path == "/redirect":
            self.answer(302, b"", Location=parse_qs(query)["to"][0])
        else:
            self.answer(200, f"path={self.path} authorization={self.headers['Authorization']}\n".encode())
        if path == "/held":
            held.wait(20)
        elif path == "/release":
            released.set()
        elif path == "/stream":
            time.sleep(60)


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/hook/tls.crt", "/hook/tls.key")
secure = ThreadingHTTPServer((os.environ["POD_IP"], 8443), Handler)
secure.socket.listen(64)
secure.socket = context.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
for server in (secure, ThreadingHTTPServer(("127.0.0.1", 9090), Handler), ThreadingHTTPServer(("", 8080), Handler)):
    threading.Thread(target=server.serve_forever).start()
threading.Event().wait()
