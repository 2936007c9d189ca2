"""A mock of the part of Hetzner Cloud's API that the example provider uses. It listens on loopback and prints its port.

Its project has room for two servers, of which one belongs to somebody else. GET /state returns the servers with their requests.
POST /sell-out/TYPE makes a type unavailable. POST /adopt/NAME/ADDRESS adds a server with that private address, and POST /lock makes
the next action on a floating IP fail. The routes of floating IPs follow the API's OpenAPI document.
"""

import json
import os
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlparse

TOKEN = os.environ["HCLOUD_TOKEN"]
QUOTA = 2
TIME = "2024-01-01T00:00:00Z"


def server_type(number, name, location="fsn1", available=True, end=None):
    """Returns a type that costs more the higher its number is. It is deprecated if it has an end."""
    prices = [{"location": location, "price_hourly": {"net": f"0.0{number}", "gross": "1"}, "price_monthly": {}}]
    deprecation = end and {"announced": TIME, "unavailable_after": end}
    locations = [{"id": 1, "name": location, "available": available, "recommended": False, "deprecation": deprecation}]
    return {"id": number, "name": name, "cores": 2, "memory": 4, "disk": 40, "prices": prices, "locations": locations}


TYPES = [
    server_type(1, "cx22", end="2024-06-01T00:00:00Z"),
    server_type(2, "cpx12", available=False),
    server_type(3, "cpx11", location="ash"),
    server_type(4, "cx23"),
    server_type(5, "cax11", end="2999-01-01T00:00:00+00:00"),
]
# The objects that a server's request refers to by name.
NAMED = {
    "images": {"id": 1, "name": "debian-12", "type": "system", "status": "available", "created": TIME},
    "ssh_keys": {"id": 2, "name": "admin", "created": TIME},
    "networks": {"id": 3, "name": "private", "ip_range": "172.16.0.0/16", "created": TIME},
}
DONE = {"id": 1, "status": "success", "progress": 100, "started": TIME, "finished": TIME}
SERVERS = {}
IDS = iter(range(41, 1000))


def add_server(request):
    number = next(IDS)
    SERVERS[number] = {
        "id": number,
        "name": request["name"],
        "status": "running",
        "created": TIME,
        "labels": request["labels"],
        "server_type": next(one for one in TYPES if request["server_type"] in (one["name"], one["id"])),
        "location": {"id": 1, "name": "fsn1"},
        "public_net": {"ipv4": {"ip": f"192.0.2.{number}"}, "ipv6": {"ip": "2001:db8::/64"}},
        "private_net": [{"network": network, "ip": f"172.16.0.{number}"} for network in request.get("networks", [])],
        "request": request,
    }
    return SERVERS[number]


def floating_ip(number, ip):
    return {
        "id": number,
        "name": f"floating-{number}",
        "description": None,
        "ip": ip,
        "type": "ipv6" if ":" in ip else "ipv4",
        "server": None,
        "dns_ptr": [],
        "home_location": {"id": 1, "name": "fsn1"},
        "blocked": False,
        "protection": {"delete": False},
        "labels": {},
        "created": TIME,
    }


FLOATING_IPS = {"7": floating_ip(7, "203.0.113.7"), "8": floating_ip(8, "2001:db8:8::/64")}
LOCKS = []


def answer_floating(method, floating, rest, body):
    match method, rest:
        case "GET", []:
            return 200, {"floating_ip": floating}
        case "PUT", []:
            floating["labels"] = body.get("labels", floating["labels"])
            return 200, {"floating_ip": floating}
        case "POST", ["actions", _] if LOCKS:
            return error(423, "locked", LOCKS.pop())
        case "POST", ["actions", "assign"] if floating["server"]:
            return error(422, "floating_ip_assigned", "The Floating IP is already assigned")
        case "POST", ["actions", "assign"] if body["server"] in SERVERS:
            floating["server"] = body["server"]
            return 201, {"action": DONE}
        case "POST", ["actions", "unassign"]:
            floating["server"] = None
            return 201, {"action": DONE}
    return error(404, "not_found", "not found")


def error(status, code, message):
    return status, {"error": {"code": code, "message": message}}


def answer(method, path, query, body):
    match method, path:
        case "GET", ["state"]:
            return 200, list(SERVERS.values())
        case "GET", ["server_types"]:
            return 200, {"server_types": [one for one in TYPES if one["name"] in query.get("name", [one["name"]])]}
        case "GET", ["server_types", number]:
            return 200, {"server_type": TYPES[int(number) - 1]}
        case "POST", ["sell-out", name]:
            next(one for one in TYPES if one["name"] == name)["locations"][0]["available"] = False
            return 200, {}
        case "POST", ["adopt", name, address]:
            server = add_server({"name": name, "server_type": "cx23", "labels": {}})
            server["private_net"] = [{"network": 3, "ip": address}]
            return 200, server["id"]
        case "POST", ["lock"]:
            LOCKS.append("there is already an action running")
            return 200, {}
        case "GET", ["floating_ips"]:
            return 200, {"floating_ips": list(FLOATING_IPS.values())}
        case _, ["floating_ips", number, *rest] if number in FLOATING_IPS:
            return answer_floating(method, FLOATING_IPS[number], rest, body)
        case "GET", ["servers"] if "label_selector" not in query:
            return 200, {"servers": list(SERVERS.values())}
        case "GET", ["servers"]:
            key, _, value = query["label_selector"][0].partition("=")
            return 200, {"servers": [one for one in SERVERS.values() if one["labels"].get(key) == value]}
        case "POST", ["servers"] if len(SERVERS) >= QUOTA:
            return error(403, "resource_limit_exceeded", "server limit reached")
        case "POST", ["servers"]:
            return 201, {"server": add_server(body), "action": DONE, "next_actions": [], "root_password": "hunter2"}
        case "GET", ["servers", number] if int(number) in SERVERS:
            return 200, {"server": SERVERS[int(number)]}
        case "DELETE", ["servers", number] if SERVERS.pop(int(number), None):
            return 200, {"action": DONE}
        case "GET", ["actions"]:
            return 200, {"actions": [DONE]}
        case "GET", ["actions", _]:
            return 200, {"action": DONE}
        case "GET", [kind] if kind in NAMED:
            return 200, {kind: [NAMED[kind]] if query.get("name", [NAMED[kind]["name"]]) == [NAMED[kind]["name"]] else []}
    return error(404, "not_found", "not found")


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        url, length = urlparse(self.path), int(self.headers.get("Content-Length", 0))
        body = json.loads(self.rfile.read(length) or "null")
        if self.headers.get("Authorization") == f"Bearer {TOKEN}":
            status, document = answer(self.command, url.path.strip("/").split("/"), parse_qs(url.query), body)
        else:
            status, document = error(401, "unauthorized", "unable to authenticate")
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    do_GET = do_POST = do_PUT = do_DELETE = respond


add_server({"name": "foreign", "server_type": "cx22", "labels": {}})
with HTTPServer(("127.0.0.1", 0), Handler) as httpd:
    print(httpd.server_port, flush=True)
    httpd.serve_forever()
