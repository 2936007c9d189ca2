"""An HTTPS mirror that wants a login, and the only proxy that leads to it.

Usage: mirror.py UPSTREAM CERTIFICATE KEY NETWORK_NAMESPACE

The proxy listens at 127.0.0.1:3142 in the given namespace. The mirror passes /debian/ on to the machine's own mirror.
"""

import base64
import ctypes
import http.server
import os
import ssl
import sys
import threading
import urllib.error
import urllib.request

UPSTREAM, CERTIFICATE, KEY, NAMESPACE = sys.argv[1:]
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain(CERTIFICATE, KEY)


def basic(login):
    return "Basic " + base64.b64encode(login).decode()


class Mirror(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def reply(self, code, body=b""):
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        if self.headers["Authorization"] != basic(b"reader:mirror-password"):
            return self.reply(401)
        if not self.path.startswith("/debian/"):
            return self.reply(404)
        try:
            with urllib.request.urlopen(UPSTREAM + self.path.removeprefix("/debian/"), timeout=120) as answer:
                return self.reply(200, answer.read())
        except urllib.error.HTTPError as error:
            return self.reply(error.code)


class Proxy(http.server.BaseHTTPRequestHandler):
    def do_CONNECT(self):
        if self.headers["Proxy-Authorization"] != basic(b"user:proxy-password"):
            return self.send_error(407)
        if self.path != "mirror.example.org:443":
            return self.send_error(502)
        self.send_response(200)
        self.end_headers()
        with TLS.wrap_socket(self.connection, server_side=True) as tunnel:
            return Mirror(tunnel, self.client_address, self.server)


def listen(servers):
    """Runs in a thread of its own, because the other threads must stay in the machine's network."""
    if ctypes.CDLL(None).setns(os.open(NAMESPACE, os.O_RDONLY), 0) == 0:
        servers.append(http.server.ThreadingHTTPServer(("127.0.0.1", 3142), Proxy))


made = []
listener = threading.Thread(target=listen, args=(made,))
listener.start()
listener.join()
print("listening at", made[0].server_address, flush=True)
made[0].serve_forever()
