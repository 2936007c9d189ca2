#!/usr/bin/env python3
"""A provider of Roost that writes ACME's DNS challenges with dynamic updates (RFC 2136). It needs nsupdate and dig.

See README.md for its variables.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

Document = dict[str, Any]

PROTOCOL = 1
# The time to live of a challenge, in seconds.
TTL_S = 10
# The longest wait for the name servers to have a record, in seconds. Roost waits five minutes for this program.
PROPAGATION_S = 240
# The longest wait for an update, in seconds.
UPDATE_S = 20


class Failure(Exception):
    """An error for the user."""


def setting(name: str) -> str:
    if not os.environ.get(name):
        raise Failure(f"the manager's environment has no {name}")
    return os.environ[name]


def split(server: str) -> tuple[str, str]:
    """Splits HOST or HOST#PORT."""
    host, _, port = server.partition("#")
    return host, port or "53"


def run(command: list[str], stdin: str = "") -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    except OSError as error:
        raise Failure(f"cannot run {command[0]}: {error}") from error


def records(server: str, name: str, kind: str) -> list[tuple[str, str]]:
    """Returns the owner and the data of the records of one type in a server's answer and authority."""
    host, port = split(server)
    options = ["+norecurse", "+noall", "+answer", "+authority", "+time=2", "+tries=1"]
    lines = run(["dig", f"@{host}", "-p", port, *options, "-q", name, "-t", kind]).stdout.splitlines()
    return [(row[0], row[4]) for row in (line.split(maxsplit=4) for line in lines) if len(row) == 5 and row[3] == kind]


def name_servers(name: str) -> list[str]:
    """Returns the servers that the CA may ask for a name."""
    if listed := os.environ.get("ROOST_NSUPDATE_WAIT_FOR", "").split():
        return listed
    primary = setting("ROOST_NSUPDATE_SERVER")
    zones = [zone for zone, _ in records(primary, name, "SOA")]
    return [server for zone in zones for _, server in records(primary, zone, "NS")] or [primary]


def update(action: str, request: Document) -> None:
    name, value = request["name"], request["value"]
    # Both become part of a script for nsupdate.
    if not re.fullmatch(r"_acme-challenge(\.[\w-]+)+\.", name, re.ASCII) or not re.fullmatch(r"[\w-]+", value, re.ASCII):
        raise Failure("the name or the value is not that of a challenge")
    host, port = split(setting("ROOST_NSUPDATE_SERVER"))
    script = f'server {host} {port}\nupdate {action} {name} {TTL_S} TXT "{value}"\nsend\n'
    ended = run(["nsupdate", "-t", str(UPDATE_S), "-k", setting("ROOST_NSUPDATE_TSIG_FILE")], script)
    if ended.returncode != 0:
        raise Failure(ended.stderr.strip() or f"nsupdate exited with {ended.returncode}")


def describe(_request: Document) -> Document:
    setting("ROOST_NSUPDATE_SERVER")
    if not os.access(setting("ROOST_NSUPDATE_TSIG_FILE"), os.R_OK):
        raise Failure("the file that ROOST_NSUPDATE_TSIG_FILE names cannot be read")
    run(["nsupdate", "-V"])
    return {"kinds": [], "can": ["dns_challenge"]}


def add_txt(request: Document) -> Document:
    update("add", request)
    name, wanted = request["name"], f'"{request["value"]}"'
    behind, deadline = name_servers(name), time.monotonic() + PROPAGATION_S
    while behind := [server for server in behind if wanted not in (data for _, data in records(server, name, "TXT"))]:
        if time.monotonic() > deadline:
            raise Failure(f"after {PROPAGATION_S} s, the record is still not at {', '.join(behind)}")
        time.sleep(1)
    return {}


def remove_txt(request: Document) -> Document:
    update("delete", request)
    return {}


VERBS: dict[str, Callable[[Document], Document]] = {"describe": describe, "add-txt": add_txt, "remove-txt": remove_txt}


def main() -> int:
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
        return 1
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        print(f"unexpected JSON in the request: {error!r}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
