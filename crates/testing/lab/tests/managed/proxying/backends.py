"""Backends for proxies: HTTP at port 8000, HTTPS at 8001, gRPC at 8002, and gRPC over TLS at 8003.

Arguments: the address to listen at, a certificate chain and its key.
"""

import base64
import hashlib
import http.server
import json
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

ADDRESS, CHAIN, KEY = sys.argv[1:]


class Echo(http.server.BaseHTTPRequestHandler):
    """Describes each request in JSON. The headers X-Sleep, X-Location and X-Padding shape the response."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.headers.get("Upgrade") == "websocket":
            digest = hashlib.sha1(f"{self.headers['Sec-WebSocket-Key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode()).digest()
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n")
            self.wfile.write(b"Sec-WebSocket-Accept: " + base64.b64encode(digest) + b"\r\n\r\n")
            self.wfile.write(self.rfile.readline().upper())
            self.close_connection = True
            return
        if self.path.startswith("/check"):
            return self.check()
        if self.path.startswith("/stream/"):
            return self.stream(self.path.removeprefix("/stream/"))
        request = {
            "method": self.command,
            "path": self.requestline.split()[1],
            "body": self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(),
            "headers": {name.lower(): "|".join(self.headers.get_all(name)) for name in self.headers},
            "sni": getattr(self.connection, "sni", None),
        }
        time.sleep(float(self.headers.get("X-Sleep", 0)))
        body = json.dumps(request) + " " * int(self.headers.get("X-Padding", 0))
        location = self.headers.get("X-Location")
        status = f"302 Found\r\nLocation: {location}" if location else "200 OK"
        # Apache sends this Upgrade header when it has HTTP/2.
        own = "Upgrade: h2,h2c\r\nX-Powered-By: echo\r\nX-Frame-Options: old"
        self.wfile.write(f"HTTP/1.1 {status}\r\n{own}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    do_POST = do_PUT = do_GET

    def check(self):
        """Answers as an authentication service, which knows the visitors with the cookie `user`."""
        user = self.headers.get("Cookie", "").partition("user=")[2]
        unknown = f"401 Unauthorized\r\nLocation: https://sso.example/?rd={self.headers['X-Original-URL']}"
        status = f"200 OK\r\nRemote-User: {user}" if user else unknown
        self.wfile.write(f"HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n".encode())

    def stream(self, content_type):
        """Sends one line of a response that never ends."""
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
        self.wfile.write(b"5\r\ntick\n\r\n")
        self.rfile.read(1)
        self.close_connection = True


def unary(request, context):
    context.set_trailing_metadata([("cost", "7")])
    if request == b"fail":
        context.abort(grpc.StatusCode.NOT_FOUND, "no such thing")
    return request + b" from " + dict(context.invocation_metadata())["x-real-ip"].encode()


def stream(requests, _context):
    for request in requests:
        yield request.upper()


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(CHAIN, KEY)
tls.sni_callback = lambda connection, name, _: setattr(connection, "sni", name)
plain, secure = (http.server.ThreadingHTTPServer((ADDRESS, port), Echo) for port in (8000, 8001))
secure.socket = tls.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
methods = {"Unary": grpc.unary_unary_rpc_method_handler(unary), "Stream": grpc.stream_stream_rpc_method_handler(stream)}
calls = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("test.Echo", methods)])
calls.add_insecure_port(f"{ADDRESS}:8002")
calls.add_secure_port(f"{ADDRESS}:8003", grpc.ssl_server_credentials([(Path(KEY).read_bytes(), Path(CHAIN).read_bytes())]))
calls.start()
threading.Thread(target=secure.serve_forever, daemon=True).start()
print("ready", flush=True)
plain.serve_forever()
