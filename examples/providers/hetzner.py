#!/usr/bin/env python3
"""A provider of Roost for Hetzner Cloud's servers and floating IPs. It needs the hcloud command and HCLOUD_TOKEN.

It has been tested against a mock of the API, and has not met the real service. See README.md.
"""

import ipaddress
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

PROTOCOL = 1
CAPABILITIES = ["user_data", "private_network", "floating_ip"]
CLUSTER_LABEL = "roost-cluster"
IMAGE = os.environ.get("ROOST_HETZNER_IMAGE", "debian-12")
LOCATION = os.environ.get("ROOST_HETZNER_LOCATION", "fsn1")
# The usual seconds until a server has booted, installed Roost's packages and joined.
BOOT_S = 120
# The number of calls of hcloud at once. Roost waits 20 seconds for the description of all types.
PARALLEL_CALLS = 8
# The API's error codes that may go away by themselves, each with the seconds to wait.
TEMPORARY = {
    "bad_gateway": 10,
    "conflict": 10,
    "locked": 10,
    "maintenance": 300,
    "placement_error": 300,
    "rate_limit_exceeded": 60,
    "resource_limit_exceeded": 300,
    "resource_unavailable": 300,
    "timeout": 10,
}


class Failure(Exception):
    """An error, with the API's code if it came from there."""

    def __init__(self, message, code=None):
        super().__init__(message)
        self.code = code


def hcloud(*arguments, stdin=""):
    """Runs hcloud and returns its output, which can hold a root password and is never passed on."""
    try:
        ended = subprocess.run(["hcloud", *arguments], input=stdin, capture_output=True, text=True, check=False)
    except OSError as error:
        raise Failure(f"cannot run hcloud: {error}") from error
    if ended.returncode != 0:
        # hcloud prints an API error as "hcloud: MESSAGE (CODE)".
        lines = ended.stderr.strip().splitlines() or [f"hcloud exited with {ended.returncode}"]
        code = re.search(r"\(([a-z_]+)[,)]", lines[-1])
        raise Failure(lines[-1], code and code.group(1))
    return ended.stdout


def fetch(*arguments):
    # Older versions print null for an empty list.
    return json.loads(hcloud(*arguments, "--output", "json")) or []


def servers(cluster):
    return fetch("server", "list", "--selector", f"{CLUSTER_LABEL}={cluster}")


def machine(server):
    private = [network["ip"] for network in server.get("private_net") or []]
    public = (server["public_net"].get("ipv4") or {}).get("ip")
    return {
        "id": str(server["id"]),
        "name": server["name"],
        "kind": server["server_type"]["name"],
        "state": server["status"],
        "created": server["created"],
        "addresses": private + ([public] if public and public != "<nil>" else []),
    }


def kind(server_type, price):
    # Older versions of hcloud omit the architecture. The names of the Arm types begin with cax.
    is_arm = server_type.get("architecture") == "arm" or server_type["name"].startswith("cax")
    return {
        "kind": server_type["name"],
        "cpu": server_type["cores"],
        # The smaller meaning of a gigabyte allows for the kernel. Roost measures the first server of each type.
        "memory": int(server_type["memory"] * 10**9),
        "disk": server_type["disk"] * 10**9,
        "arch": "aarch64" if is_arm else "x86_64",
        "price_hour": float(price["price_hourly"]["net"]),
        "boot_s": BOOT_S,
    }


def price_here(server_type):
    return next((price for price in server_type.get("prices") or [] if price["location"] == LOCATION), None)


def with_locations(server_type):
    """Completes a listed type. Older versions of hcloud list only the fields that they know, but describe a type in full."""
    if any("available" in location for location in server_type.get("locations") or []):
        return server_type
    return {**server_type, **fetch("server-type", "describe", str(server_type["id"]))}


def is_withdrawn(resource):
    end = (resource.get("deprecation") or {}).get("unavailable_after")
    # The API writes times in UTC and ISO 8601, so their order is that of the texts.
    return bool(end) and end < time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())


def can_be_ordered(server_type):
    """A type keeps its price in a location where it is withdrawn or sold out."""
    if server_type.get("locations") is None:
        return not is_withdrawn(server_type)
    here = [location for location in server_type["locations"] if location["name"] == LOCATION]
    return any(location.get("available", True) and not is_withdrawn(location) for location in here)


def describe(request):
    if "need" in request:
        # This checks the token. Floating IPs do not depend on the server types.
        fetch("floating-ip", "list")
        return {"kinds": [], "can": CAPABILITIES}
    priced = [server_type for server_type in fetch("server-type", "list") if price_here(server_type)]
    with ThreadPoolExecutor(PARALLEL_CALLS) as pool:
        kinds = [kind(one, price_here(one)) for one in pool.map(with_locations, priced) if can_be_ordered(one)]
    if not kinds:
        raise Failure(f"no server type can be ordered in the location {LOCATION}: set ROOST_HETZNER_LOCATION to another")
    return {"kinds": kinds, "can": CAPABILITIES}


def create(request):
    def existing():
        return next((machine(one) for one in servers(request["cluster"]) if one["name"] == request["name"]), None)

    if found := existing():
        return found
    flags = [f"--name={request['name']}", f"--type={request['kind']}", f"--image={IMAGE}", f"--location={LOCATION}"]
    labels = {**request["labels"], CLUSTER_LABEL: request["cluster"]}
    flags += [f"--label={key}={value}" for key, value in labels.items()]
    flags += [f"--ssh-key={key}" for key in request["ssh_keys"]]
    if request["network"]:
        flags.append(f"--network={request['network']}")
    # The user data has the join token, so it goes through standard input.
    hcloud("server", "create", *flags, "--user-data-from-file=-", stdin=request["user_data"])
    if found := existing():
        return found
    raise Failure(f"the new server {request['name']} is not listed")


def list_machines(request):
    return [machine(server) for server in servers(request["cluster"])]


def delete(request):
    # A server without the cluster's label is never deleted, whatever its id.
    if any(str(server["id"]) == request["id"] for server in servers(request["cluster"])):
        hcloud("server", "delete", request["id"])
    return {}


def covers(text: str, address: str) -> bool:
    """Whether an address or subnet from the API includes an address. Older versions of hcloud omit the /64 of IPv6."""
    try:
        network = ipaddress.ip_network(f"{text}/64" if ":" in text and "/" not in text else text, strict=False)
    except ValueError:
        return False
    return ipaddress.ip_address(address) in network


def find_server(name: str, address: str) -> dict:
    """Returns the server with this address. The name decides if none has it, or several do in different networks."""

    def has_address(server: dict) -> bool:
        public = [(server["public_net"].get(family) or {}).get("ip") or "" for family in ("ipv4", "ipv6")]
        return any(covers(own, address) for own in public + [network["ip"] for network in server.get("private_net") or []])

    everything = fetch("server", "list")
    found = [server for server in everything if has_address(server)]
    if len(found) != 1:
        found = [server for server in found or everything if server["name"] == name]
    if not found:
        raise Failure(f"no server of the project has the address {address} or the name {name}")
    return found[0]


def assign(request: dict) -> dict:
    server = find_server(request["server"], request["server_address"])
    floating = next((one for one in fetch("floating-ip", "list") if covers(one["ip"], request["address"])), None)
    if not floating:
        raise Failure(f"the project has no floating IP {request['address']}")
    # A label with the cluster's name holds the latest epoch, so that a leader which has been replaced moves nothing.
    number, cluster, epoch = str(floating["id"]), request["cluster"], request["epoch"]
    latest = int((floating.get("labels") or {}).get(cluster, -1))
    if epoch < latest:
        raise Failure(f"the request of epoch {epoch} is outdated, because a leader of epoch {latest} has routed the address")
    if epoch > latest:
        hcloud("floating-ip", "add-label", "--overwrite", number, f"{cluster}={epoch}")
    if floating.get("server") == server["id"]:
        return {}
    try:
        hcloud("floating-ip", "assign", number, str(server["id"]))
    except Failure as failure:
        if failure.code != "floating_ip_assigned":
            raise
        hcloud("floating-ip", "unassign", number)
        hcloud("floating-ip", "assign", number, str(server["id"]))
    return {}


VERBS = {"describe": describe, "create": create, "list": list_machines, "delete": delete, "assign": assign}


def main():
    if len(sys.argv) != 2 or sys.argv[1] not in VERBS:
        print(f"the verb must be one of: {', '.join(VERBS)}", file=sys.stderr)
        return 3
    try:
        request = json.load(sys.stdin)
        if request.get("protocol", PROTOCOL) != PROTOCOL:
            print(f"only protocol {PROTOCOL} is supported", file=sys.stderr)
            return 3
        print(json.dumps(VERBS[sys.argv[1]](request)))
    except Failure as failure:
        print(failure, file=sys.stderr)
        if failure.code not in TEMPORARY:
            return 1
        print(json.dumps({"retry_after_s": TEMPORARY[failure.code]}))
        return 2
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        print(f"unexpected JSON in the request or from hcloud: {error!r}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
