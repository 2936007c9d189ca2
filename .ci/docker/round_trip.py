"""Compares what two Docker engines make of the same generated settings.

record FIRST COUNT: for each seed, creates and inspects a container on DOCKER_HOST, replaces it as Watchtower does, and inspects
    it again. Prints the inspections as JSON. The engine needs the image `bb`.
compare DOCKERD ROOST: prints the differences between two such records, and fails if there are any.
"""

import copy
import http.client
import json
import os
import random
import re
import socket
import sys
from pathlib import Path

# Each row has alternative settings. The unit tests use the same rows.
SAMPLES = Path(__file__).parents[2] / "crates/docker/dockermap/src/container/settings/samples.json"
# No machine has this profile. dockerd ignores it if the kernel lacks AppArmor, but Roost never starts such a container.
MISSING_PROFILE = "apparmor=web"
# These refer to other objects, which the unit tests lack.
REFERENCES = [
    [
        {"HostConfig": {"NetworkMode": "bridge"}},
        {"HostConfig": {"NetworkMode": "default", "Links": ["other:db"]}},
        {"HostConfig": {"NetworkMode": "shop"}},
        {"HostConfig": {"NetworkMode": "shop"}, "NetworkingConfig": {"EndpointsConfig": {"shop": {"Aliases": ["Front", "w"]}}}},
    ],
    [{"HostConfig": {"VolumesFrom": ["other:ro"]}}],
]

# The identifiers in which the engines differ, as patterns for a value and its replacement. Addresses and the paths of volumes on
# the machine are identifiers too, and `settings` leaves them out.
IDENTIFIERS = [
    (r"[0-9a-f]{64}", ""),  # The name of an anonymous volume. One that is removed on exit has none on Roost.
    (r"[0-9a-f]{12}|web", "the container's short id or name"),
]
# The fields in which the engines' own defaults differ, and which are compared only if the request has set them.
DEFAULTS = {
    "CgroupnsMode": "dockerd's default depends on the version of cgroups",
    "MaskedPaths": "Roost does not list its default paths",
    "ReadonlyPaths": "Roost does not list its default paths",
    "Runtime": "dockerd 20.10 leaves it empty until the first start",
    "NetworkMode": "dockerd 20.10 shows default where later versions show bridge",
    "RestartPolicy": "dockerd 20.10 shows an empty name where later versions show no",
}


class Engine(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(120)
        self.sock.connect(os.environ["DOCKER_HOST"].removeprefix("unix://"))


class Refusal(Exception):
    pass


def call(method, path, body=None):
    engine = Engine("localhost")
    engine.request(method, f"/v1.41{path}", body and json.dumps(body), {"Content-Type": "application/json"})
    response = engine.getresponse()
    text = response.read().decode()
    engine.close()
    if response.status >= 400:
        raise Refusal(f"{method} {path}: {text.strip()}")
    return json.loads(text or "null")


def generate(seed):
    choose, body = random.Random(seed), {"Image": "bb", "Cmd": ["sleep", "600"], "HostConfig": {}}
    for row in json.loads(SAMPLES.read_text().replace(MISSING_PROFILE, "apparmor=unconfined")) + REFERENCES:
        if choose.random() < 0.5:
            setting = copy.deepcopy(choose.choice(row))
            body["HostConfig"] |= setting.pop("HostConfig", {})
            body |= setting
    return body


def start():
    call("POST", "/containers/web/start")
    return call("GET", "/containers/web/json")


def replace(old):
    networks = old["NetworkSettings"]["Networks"]
    call("DELETE", "/containers/web?force=1")
    body = old["Config"] | {"HostConfig": old["HostConfig"], "NetworkingConfig": {"EndpointsConfig": networks}}
    call("POST", "/containers/create?name=web", body)
    for name, endpoint in networks.items():
        call("POST", f"/networks/{name}/disconnect", {"Container": "web", "Force": True})
        call("POST", f"/networks/{name}/connect", {"Container": "web", "EndpointConfig": endpoint})
    return start()


def record(first, count):
    call("POST", "/networks/create", {"Name": "shop"})
    other = {"Image": "bb", "Cmd": ["sleep", "3600"], "HostConfig": {"Binds": ["theirs:/theirs"]}}
    call("POST", "/containers/create?name=other", other)
    call("POST", "/containers/other/start")
    results = {}
    for seed in range(first, first + count):
        result = results[seed] = {"request": generate(seed)}
        try:
            call("POST", "/containers/create?name=web", result["request"])
            result["created"] = start()
            result["created again"] = replace(result["created"])
        except Refusal as refusal:
            result["refusal"] = str(refusal)
        if any("/web" in one["Names"] for one in call("GET", "/containers/json?all=1")):
            call("DELETE", "/containers/web?force=1")
    json.dump(results, sys.stdout, indent=1)


def normalised(value, keeps_keys=False):
    """Replaces identifiers, and leaves out the fields with zero values, which Go's clients read as absent."""
    if isinstance(value, dict):
        fields = {key: normalised(one, key in ("Labels", "Volumes", "ExposedPorts", "Tmpfs")) for key, one in value.items()}
        return {key: one for key, one in fields.items() if one or keeps_keys}
    if isinstance(value, list):
        return [normalised(one) for one in value] if value != [0, 0] else []
    if isinstance(value, str):
        return next((name for pattern, name in IDENTIFIERS if re.fullmatch(pattern, value)), value)
    return value


def settings(inspection, request):
    """Returns the compared fields of an inspection by their paths."""
    config, host = inspection["Config"], inspection["HostConfig"]
    is_set = {name for name, value in request["HostConfig"].items() if value != "default"}
    fields = {f"HostConfig.{name}": value for name, value in host.items() if name in is_set or name not in DEFAULTS}
    fields |= {f"Config.{name}": value for name, value in config.items()}
    # Roost gives an imported image a PATH and a label with its kind, and dockerd does not.
    fields["Config.Labels"] = {name: value for name, value in config["Labels"].items() if name != "roost.kind"}
    fields["Config.Env"] = [line for line in config["Env"] or [] if not line.startswith("PATH=/usr/local/sbin:")]
    for mount in inspection["Mounts"]:
        fields[f"Mounts.{mount['Destination']}"] = {name: mount.get(name) for name in ("Type", "Name", "RW")}
    for name, endpoint in inspection["NetworkSettings"]["Networks"].items():
        # dockerd 20.10 adds the host name and the short id to the aliases, which later versions do not.
        aliases = set(endpoint["Aliases"] or []) - {config["Hostname"], f"{config['Hostname']}.{config['Domainname']}"}
        aliases = [alias for alias in sorted(aliases) if not re.fullmatch(r"[0-9a-f]{12}|web\..*", alias)]
        fields[f"Networks.{name}"] = {"Joined": True, "Aliases": aliases}
    fields["Ports"] = sorted(port for port, bound in inspection["NetworkSettings"]["Ports"].items() if bound)
    fields["Program"] = [inspection["Path"], *inspection["Args"]]
    return {path: normalised({path.split(".")[-1]: value}) for path, value in fields.items()}


def differences(expected, found):
    for engine, result in [("dockerd", expected), ("Roost", found)]:
        if "refusal" in result:
            yield f"{engine} refused {result['refusal']}"
    for step in ("created", "created again"):
        if step in expected and step in found:
            theirs, ours = (settings(result[step], expected["request"]) for result in (expected, found))
            for path in sorted(theirs.keys() | ours.keys()):
                if theirs.get(path, {}) != ours.get(path, {}):
                    yield f"{step}: {path} is {ours.get(path)}, and on dockerd {theirs.get(path)}"


def compare(*paths):
    dockerd, roost = (json.loads(Path(path).read_text()) for path in paths)
    lines = [f"seed {seed}: {line}" for seed, expected in dockerd.items() for line in differences(expected, roost[seed])]
    print("\n".join([*lines, f"{len(dockerd)} containers were created, inspected and created again: {len(lines)} differences"]))
    return bool(lines)


if __name__ == "__main__":
    if sys.argv[1] == "record":
        record(int(sys.argv[2]), int(sys.argv[3]))
    else:
        sys.exit(compare(*sys.argv[2:]))
