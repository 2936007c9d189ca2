#!/usr/bin/env python3
"""schema.py <folder>: writes crates/kubernetes/kubeobject/schema.json, given a folder with conda-forge's kube-apiserver and etcd.

The binary's reflection data gives the fields, also of the versions that Kubernetes no longer serves, and its descriptors give the
protobuf numbers. Required fields and list types come from the OpenAPI document of a server that this script starts on loopback.
crates/kubernetes/kubeobject/src/schema/mod.rs describes the format. Run this again after adding a kind or a version to resource.rs.
"""

import http.client
import json
import re
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

from go_binary import Binary, Field

Json = dict[str, Any]

CRATE = Path(__file__).resolve().parents[2] / "crates/kubernetes/kubeobject"
START_SECONDS = 120
# Structs that have a JSON encoding of their own.
SCALARS = {"Quantity", "IntOrString", "Time", "MicroTime", "RawExtension", "FieldsV1", "JSON"}
SCALARS |= {"JSONSchemaProps" + union for union in ("", "OrArray", "OrBool", "OrStringArray")}
# The only recursive type. Fields refer to it as a scalar, so that code which follows the table always ends.
SCHEMA = "apiextensions.v1.JSONSchemaProps"
# Request bodies that are not resources.
BODIES = ["meta.v1.DeleteOptions", "autoscaling.v1.Scale", "policy.v1.Eviction", "policy.v1beta1.Eviction", "authentication.v1.TokenRequest"]
# The metrics API belongs to another program, so kube-apiserver lacks its types.
SAMPLE = {"apiVersion": "string", "kind": "string", "metadata": "meta.v1.ObjectMeta", "timestamp": "Time", "window": "string"}
METRICS = {
    "metrics.v1beta1.NodeMetrics": SAMPLE | {"usage": "{}Quantity"},
    "metrics.v1beta1.PodMetrics": SAMPLE | {"containers": "[]metrics.v1beta1.ContainerMetrics"},
    "metrics.v1beta1.ContainerMetrics": {"name": "string", "usage": "{}Quantity"},
}
# Roost has no objects of these kinds, so the table leaves out their fields.
EMPTY_KINDS = ["apiregistration.v1.APIService", "certificates.v1.CertificateSigningRequest", "storage.v1.VolumeAttachment"]
OPAQUE = {"apiVersion": "string", "kind": "string", "metadata": "meta.v1.ObjectMeta", "spec": "RawExtension", "status": "RawExtension"}
DECLARED = METRICS | dict.fromkeys(EMPTY_KINDS, OPAQUE)


class Row(NamedTuple):
    name: str
    shape: str
    numbers: tuple[int, ...] = ()
    flags: str = ""
    merge_key: str = ""
    list_keys: tuple[str, ...] = ()

    def compact(self) -> list[object]:
        columns: list[object] = list(self)
        while not columns[-1]:
            columns.pop()
        return columns


def short(name: str) -> str:
    """Returns the group, version and name of a type: core.v1.Pod."""
    return ".".join(name.split(".")[-3:])


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def fetch_openapi(programs: Path) -> Json:
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        log = stack.enter_context((work / "log").open("w"))
        token, port = secrets.token_hex(), free_port()
        client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        (work / "tokens").write_text(f"{token},schema,schema,system:masters\n")
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=schema -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt"
        subprocess.run(request.split(), cwd=work, check=True, stderr=log)
        servers = {
            "etcd": f"--listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer}",
            "kube-apiserver": f"""--etcd-servers {client} --bind-address 127.0.0.1 --secure-port {port} --advertise-address 127.0.0.1
                --endpoint-reconciler-type none --token-auth-file tokens --tls-cert-file crt --tls-private-key-file key
                --service-account-issuer https://127.0.0.1 --service-account-key-file key --service-account-signing-key-file key""",
        }
        for name, arguments in servers.items():
            process = stack.enter_context(subprocess.Popen([programs / name, *arguments.split()], cwd=work, stderr=log))
            stack.callback(process.kill)
        trust = ssl.create_default_context(cafile=work / "crt")
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline:
            with suppress(OSError), closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=30, context=trust)) as connection:
                connection.request("GET", "/openapi/v2", headers={"Authorization": f"Bearer {token}"})
                if (response := connection.getresponse()).status == 200:
                    return dict(json.load(response))
            time.sleep(1)
        sys.exit(f"kube-apiserver did not start:\n{(work / 'log').read_text()}")


def served_types() -> Iterator[str]:
    source = (CRATE / "src/resource.rs").read_text()
    for kind, api_version in re.findall(r'^ +(?:Kind::)?([A-Z]\w+)(?: |\.in_version\()"([^"]+)"', source, re.MULTILINE):
        group, _, version = api_version.rpartition("/")
        yield f"{group.partition('.')[0] or 'core'}.{version}.{kind}"


class Table:
    def __init__(self, binary: Binary, openapi: Json) -> None:
        self.binary = binary
        self.numbers = binary.field_numbers()
        self.definitions: dict[str, Json] = {short(name): schema for name, schema in openapi["definitions"].items()}
        self.types = {name: sorted(Row(field, shape) for field, shape in fields.items()) for name, fields in DECLARED.items()}

    def shape(self, at: int) -> str:
        """Returns the notation for a Go type, and adds the structs in it to the table."""
        kind = self.binary.kind(at)
        if kind in (prefixes := {"pointer": "", "slice": "[]", "map": "{}"}):
            shape = prefixes[kind] + self.shape(self.binary.element(at))
            return "bytes" if shape == "[]byte" else shape
        if kind == "other":
            sys.exit("a field has a Go type that the table cannot express")
        if kind != "struct":
            return kind
        name = short(self.binary.name(at))
        if (scalar := name.rpartition(".")[2]) in SCALARS:
            return scalar
        if name not in self.types:
            self.types[name] = sorted(self.rows(at, self.definitions.get(name, {}), ()))
        return name

    def rows(self, at: int, definition: Json, outer: tuple[int, ...]) -> Iterator[Row]:
        numbers = self.numbers[self.binary.name(at)]
        for field in self.binary.fields(at):
            name = field.tags["json"].partition(",")[0]
            if field.name == "TypeMeta":
                yield from (Row(key, "string", flags="o") for key in ("apiVersion", "kind"))
                continue
            spellings = [name, field.name, *re.findall(r"name=(\w+)", field.tags.get("protobuf", ""))]
            path = (*outer, next(numbers[key] for key in map(str.lower, spellings) if key in numbers))
            if name:
                yield self.row(field, definition, path)
            else:
                yield from self.rows(field.type, definition, path)

    def row(self, field: Field, definition: Json, numbers: tuple[int, ...]) -> Row:
        name, *options = field.tags["json"].split(",")
        shape = self.shape(field.type)
        schema = definition.get("properties", {}).get(name, {})
        strategies = field.tags.get("patchStrategy", "").split(",")
        merge_key = field.tags.get("patchMergeKey", "")
        implied = ("map" if merge_key else "set") if "merge" in strategies else "atomic"
        list_type = schema.get("x-kubernetes-list-type", implied) if shape.startswith("[]") else None
        map_type = (self.definitions.get(shape, {}) | schema).get("x-kubernetes-map-type")
        flags = {
            "p": self.binary.kind(field.type) == "pointer",
            "o": "omitempty" in options,
            "r": name in definition.get("required", []),
            "m": "merge" in strategies,
            "k": "retainKeys" in strategies,
            "x": "replace" in strategies,
            "s": list_type == "set",
            "a": "atomic" in (list_type, map_type),
            "e": self.definitions.get(shape[2:], {}).get("x-kubernetes-map-type") == "atomic",
        }
        keys = schema.get("x-kubernetes-list-map-keys", [merge_key]) if list_type == "map" else []
        return Row(name, shape, numbers, "".join(flag for flag, is_set in flags.items() if is_set), merge_key, tuple(keys))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    programs = Path(sys.argv[1]).resolve()
    binary = Binary(programs / "kube-apiserver")
    packages = ("k8s.io.api.", "k8s.io.apimachinery.pkg.apis.meta.", "k8s.io.apiextensions_apiserver.pkg.apis.")
    structs = {short(name): at for name, at in binary.structs().items() if name.startswith(packages)}
    roots = [structs[name] for name in [*served_types(), *BODIES] if name not in DECLARED]
    openapi = fetch_openapi(programs)
    table = Table(binary, openapi)
    for root in roots:
        table.shape(root)
    table.types[SCHEMA] = sorted(table.rows(structs[SCHEMA], {}, ()))
    source = (
        f"Generated by .ci/kubernetes/schema.py from the API types of Kubernetes {openapi['info']['version']}. "
        "Copyright The Kubernetes Authors, Apache License 2.0."
    )
    types = ([name, [row.compact() for row in rows]] for name, rows in sorted(table.types.items()))
    lines = ",\n".join(json.dumps(entry, separators=(",", ":")) for entry in types)
    (CRATE / "schema.json").write_text(f'{{"source":"{source}","types":[\n{lines}\n]}}\n')


if __name__ == "__main__":
    main()
