"""Servers for health checks: gRPC on 7001, gRPC with TLS on 7002, HTTPS on 7003. The argument is a folder with `key` and `cert`."""

import http.server
import pathlib
import socketserver
import ssl
import sys
from concurrent import futures

import grpc

FOLDER = pathlib.Path(sys.argv[1])
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"


def check(request, context):
    """Answers grpc.health.v1. The request's only field is the name of the service, after two bytes."""
    status = {b"": SERVING, b"shop.Cart": SERVING, b"shop.Down": NOT_SERVING}.get(request[2:])
    if status is None:
        context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
    return status


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, status, location=None):
        self.send_response(status)
        if location:
            self.send_header("Location", location)
        self.end_headers()

    def do_GET(self):
        self.answer(*{"/up": (200,), "/busy": (429,), "/moved": (302, "up"), "/loop": (302, "/loop")}.get(self.path, (404,)))

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        self.answer(200 if (body, self.headers["X-Key"]) == (b"ping", "a b") else 400)


server = grpc.server(futures.ThreadPoolExecutor(4))
methods = {"Check": grpc.unary_unary_rpc_method_handler(check)}
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)])
server.add_insecure_port("0.0.0.0:7001")
pair = ((FOLDER / "key").read_bytes(), (FOLDER / "cert").read_bytes())
server.add_secure_port("0.0.0.0:7002", grpc.ssl_server_credentials([pair]))
server.start()

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(FOLDER / "cert", FOLDER / "key")
# HTTPServer would look up its own name, which takes ten seconds without a DNS server.
web = socketserver.ThreadingTCPServer(("0.0.0.0", 7003), Handler)
web.socket = tls.wrap_socket(web.socket, server_side=True, do_handshake_on_connect=False)
web.serve_forever()
