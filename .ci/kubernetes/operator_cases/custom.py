"""Definitions, custom resources, Leases and Events."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from servers import Json

from . import NAMESPACE, Case, Kind

STRING, INTEGER = {"type": "string"}, {"type": "integer"}
OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
definitions = Kind("apiextensions.k8s.io/v1", "CustomResourceDefinition", "")
widgets, gadgets = Kind("example.com/v1", "Widget"), Kind("example.com/v1", "Gadget", "")


def record(**properties: object) -> Json:
    return {"type": "object", "properties": properties}


def array(items: object, list_type: str = "atomic", *keys: str) -> Json:
    return {"type": "array", "items": items, "x-kubernetes-list-type": list_type, "x-kubernetes-list-map-keys": keys}


def version(schema: object, name: str = "v1", **fields: object) -> Json:
    return {"name": name, "served": True, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}, **fields}


def define(code: int, kind: str, *versions: Json, **fields: Any) -> Case:
    names = {"kind": kind, "plural": f"{kind.lower()}s", **fields.pop("names", {})}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions or [version(OPEN)], **fields}
    return definitions.create(code, f"{kind.lower()}s.{spec['group']}", spec=spec)


PORT = record(port=INTEGER, protocol=STRING | {"default": "TCP"}, name=STRING) | {"required": ["port"]}
FORMATS = {
    "byte": "AP8=",
    "cidr": "10.0.0.0/8",
    "date": "2026-01-31",
    "date-time": "2026-01-31T12:00:00.5+01:00",
    "duration": "1h30m",
    "email": "a@example.com",
    "hostname": "Web.example",
    "ipv4": "10.0.0.1",
    "ipv6": "::1",
    "mac": "00:11:22:aa:bb:cc",
    "uri": "https://example.com/a",
    "uuid": "12345678-1234-1234-1234-123456789abc",
}
SPEC = record(
    size={"type": "integer", "minimum": 0, "maximum": 10, "default": 1},
    ratio={"type": "number", "minimum": 0, "exclusiveMinimum": True, "multipleOf": 0.25},
    small=INTEGER | {"format": "int32"},
    colour={"type": "string", "enum": ["red", "blue"]},
    word={"type": "string", "pattern": r"^[\w-.]+$", "minLength": 2, "maxLength": 5},
    note={"type": "string", "nullable": True, "default": "none"},
    target={"x-kubernetes-int-or-string": True, "anyOf": [INTEGER, STRING]},
    tags=array(STRING, "set") | {"maxItems": 3},
    args=array(STRING) | {"minItems": 1},
    ports=array(PORT, "map", "port", "protocol"),
    limits={"type": "object", "additionalProperties": INTEGER, "maxProperties": 2},
    selector={"type": "object", "additionalProperties": STRING, "x-kubernetes-map-type": "atomic"},
    retry=record(times={"type": "integer", "default": 3}) | {"default": {}},
    source=record(git=STRING, url=STRING) | {"oneOf": [{"required": ["git"]}, {"required": ["url"]}]},
    values=OPEN | record(known=record(a=STRING)),
    template=OPEN | {"x-kubernetes-embedded-resource": True},
    **{name: STRING | {"format": name} for name in FORMATS},
)
STATUS = record(size=INTEGER, selector=STRING, conditions=array(record(type=STRING, status=STRING) | {"required": ["type"]}, "map", "type"))
WIDGET = version(
    record(spec=SPEC, status=STATUS),
    subresources={
        "status": {},
        "scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size", "labelSelectorPath": ".status.selector"},
    },
    selectableFields=[{"jsonPath": ".spec.colour"}, {"jsonPath": ".spec.size"}],
    additionalPrinterColumns=[
        {"name": "Size", "type": "integer", "jsonPath": ".spec.size"},
        {"name": "Ready", "type": "string", "jsonPath": '.status.conditions[?(@.type=="Ready")].status'},
        {"name": "Tags", "type": "string", "jsonPath": ".spec.tags", "priority": 1},
        {"name": "Port", "type": "string", "jsonPath": ".spec.ports[*].port"},
        {"name": "Wrong", "type": "boolean", "jsonPath": ".spec.colour"},
    ],
)


def defining() -> Iterator[Case]:
    yield define(201, "Widget", WIDGET, names={"shortNames": ["wd"], "categories": ["toys"]})
    yield definitions.get(200, "widgets.example.com")
    yield define(409, "Widget")
    yield define(201, "Gadget", version(OPEN | {"unknown": 1, "nullable": False}), scope="Cluster")
    yield define(201, "Secret", group="core.example.com")
    deep: Json = STRING
    for _ in range(55):
        deep = array(deep)
    yield replace(define(201, "Deep", version(record(a=deep)), group="deep.example"), headers={"Content-Type": "application/yaml"})
    yield define(422, "Dotless", group="example")
    yield define(422, "Protected", group="toys.k8s.io")
    yield define(422, "Scope", scope="Global")
    yield define(422, "Plural", names={"plural": "others"})
    yield define(422, "Short", names={"shortNames": ["A"]})
    yield define(422, "Preserve", preserveUnknownFields=True)
    yield define(422, "Storage", version(OPEN), version(OPEN, "v2", storage=True))
    yield define(422, "Twice", version(OPEN), version(OPEN, storage=False))
    yield define(422, "Schemaless", version(None))
    yield define(400, "Typed", version({"type": 1}))
    yield define(422, "Metadata", version(record(metadata=record(labels=OPEN))))
    yield define(422, "Selectable", version(OPEN, selectableFields=[{"jsonPath": ".spec.none"}]))
    yield define(422, "Column", version(OPEN, additionalPrinterColumns=[{"name": "A", "type": "list", "jsonPath": ".a"}]))
    for kind, schema in {
        "Untyped": {"description": "a"},
        "Itemless": {"type": "array"},
        "Reference": STRING | {"$ref": "#/a"},
        "Pattern": STRING | {"pattern": "(?!a)"},
        "Default": INTEGER | {"default": "a"},
        "Unpruned": record(a=STRING) | {"default": {"b": 1}},
        "Both": record(a=STRING) | {"additionalProperties": STRING},
        "Nested": {"type": "string", "anyOf": [STRING]},
        "Keyless": array(PORT, "map"),
        "Optional": array(PORT, "map", "name"),
        "Set": array(PORT, "set"),
    }.items():
        yield define(422, kind, version(record(spec=schema)))
    yield definitions.merge(422, "widgets.example.com scope", spec={"scope": "Cluster"})
    yield definitions.merge(422, "widgets.example.com kind", spec={"names": {"kind": "Other"}})
    yield Case("GET resources", 200, "GET", "/apis/example.com/v1")


def validating() -> Iterator[Case]:
    yield widgets.create(201, "empty")
    yield widgets.create(201, "plain", spec={}, status={"size": 1})
    yield widgets.create(
        201, "full", spec={"colour": "red", "word": "a-b", "tags": ["a"], "ports": [{"port": 80}, {"port": 81}], **FORMATS}
    )
    yield widgets.create(201, "numbers", spec={"small": 2.0, "ratio": 0.75, "target": "50%", "source": {"git": "a"}})
    yield widgets.create(201, "nulls", spec={"size": None, "note": None, "colour": None, "limits": {"a": None}, "values": {"a": None}})
    yield widgets.create(201, "pruned", extra=1, metadata={"a": 1}, spec={"typo": 1, "values": {"a": {"b": 1}, "known": {"b": 1}}})
    yield widgets.create(201, "embedded", spec={"template": {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "b": 1}, "c": 1}})
    yield widgets.create(400, "strict?fieldValidation=Strict", spec={"typo": 1})
    yield widgets.create(400, "label", metadata={"labels": {"a": 1}})
    yield widgets.create(201, "dry?dryRun=All")
    yield widgets.get(404, "dry")
    yield widgets.create(409, "plain")
    yield widgets.create(422, "Upper")
    mistakes: dict[str, list[object]] = {
        "size": ["1", 1.5, -1, 11],
        "ratio": [0, 0.3],
        "colour": ["green"],
        "word": ["a", "abcdef", "éé"],
        "target": [True],
        "tags": [["a", "a"], ["a", "b", "c", "d"]],
        "args": [[], [None]],
        "ports": [[{}], [{"port": 1}, {"port": 1, "protocol": "TCP"}]],
        "limits": [{"a": "1"}, {"a": 1, "b": 1, "c": 1}],
        "source": [{}, {"git": "a", "url": "b"}],
        "template": [{"apiVersion": "v1"}],
        **{name: ["a b"] for name in FORMATS},
    }
    for key, values in mistakes.items():
        yield from (widgets.create(422, f"wrong-{key}-{index}", spec={key: value}) for index, value in enumerate(values))


def changing() -> Iterator[Case]:
    yield widgets.merge(200, "full/status", spec={"size": 9}, status={"size": 1, "conditions": [{"type": "Ready", "status": "True"}]})
    yield widgets.merge(422, "full/status type", status={"size": "a"})
    yield widgets.merge(200, "full keeps its status", spec={"size": 2}, status={"size": 9})
    yield widgets.merge(200, "full label", metadata={"labels": {"a": "b"}})
    yield widgets.patch(200, "full operations", "json-patch+json", [{"op": "add", "path": "/spec/tags/-", "value": "b"}])
    yield widgets.patch(415, "full strategic", "strategic-merge-patch+json", {})
    yield widgets.replace(200, "plain/status", status={"size": 3, "selector": "a=b"})
    yield widgets.replace(200, "plain", spec={"colour": "blue"})
    yield widgets.replace(422, "plain unconditional", metadata={"resourceVersion": ""})
    yield widgets.replace(409, "plain stale", metadata={"resourceVersion": "1"})
    yield widgets.get(200, "plain/scale")
    yield widgets.merge(200, "plain/scale", spec={"replicas": 4})
    yield widgets.merge(422, "plain/scale beyond the schema", spec={"replicas": 11})
    yield replace(widgets.get(200, "? table"), headers=TABLE, fields="rows.*.cells.*")
    for query in ("labelSelector=a", "fieldSelector=spec.colour=red", "fieldSelector=spec.size=4", "limit=2"):
        yield replace(widgets.get(200, f"?{query}"), fields="items.*.name")
    yield widgets.get(400, "?fieldSelector=spec.word=a")
    yield gadgets.create(201, "one", any={"a": [1]}, status={"a": 1})
    yield gadgets.merge(200, "one ordinary status", status={"a": 2})
    yield gadgets.get(404, "one/status")
    yield gadgets.get(200)
    yield Kind("core.example.com/v1", "Secret").create(201, "namesake", data={"a": 1})


def applying() -> Iterator[Case]:
    first = {"tags": ["a"], "args": ["a"], "ports": [{"port": 80}], "limits": {"a": 1}, "selector": {"a": "1"}, "values": {"a": {"b": 1}}}
    second = {"tags": ["b"], "ports": [{"port": 80, "name": "web"}, {"port": 81}], "limits": {"b": 2}, "values": {"a": {"c": [1]}}}
    yield widgets.apply(404, "shared/status missing", "one", status={})
    yield widgets.apply(201, "shared", "one", spec=first, metadata={"labels": {"a": "1"}})
    yield widgets.apply(200, "shared merged", "two", spec=second)
    yield widgets.apply(409, "shared atomic list", "three", spec={"args": ["b"]})
    yield widgets.apply(409, "shared atomic map", "three", spec={"selector": {"b": "1"}})
    yield widgets.apply(200, "shared forced", "three&force=true", spec={"args": ["b"]})
    yield widgets.apply(200, "shared/status", "one", spec={"size": 7}, status={"conditions": [{"type": "A", "status": "True"}]})
    yield widgets.apply(200, "shared/status merged", "two", status={"conditions": [{"type": "B"}]})
    yield widgets.apply(409, "shared/status conflict", "two", status={"conditions": [{"type": "A", "status": "False"}]})
    yield widgets.apply(200, "shared omitted", "one", spec={"size": 2}, status={"size": 1})
    yield widgets.apply(200, "shared/status omitted", "one", status={"size": 1})
    yield widgets.apply(200, "shared null", "one", spec={"note": None})


def evolving() -> Iterator[Case]:
    name, (old, new) = "parts.parts.example", (Kind(f"parts.example/{one}", "Part") for one in ("v1beta1", "v1"))
    beta = version(record(a=STRING, old=STRING), "v1beta1", deprecated=True)
    unserved = version(OPEN, "v2", served=False)
    yield define(201, "Part", beta, version(record(a=STRING, b=STRING)), unserved, version(OPEN, "v3alpha1"), group="parts.example")
    yield Case("GET versions", 200, "GET", "/apis/parts.example")
    yield old.create(201, "old", a="1", old="1")
    yield new.create(201, "new", a="long", b="1")
    yield old.get(200, "new deprecated")
    yield Kind("parts.example/v2", "Part").get(404, "new unserved")
    strict = version(record(a={"type": "string", "maxLength": 1}, c=STRING | {"default": "1"}))
    yield definitions.merge(200, f"{name} stricter", spec={"versions": [beta, strict]})
    yield new.get(200, "new pruned and defaulted")
    yield new.merge(200, "new keeps an invalid value", c="2")
    yield new.merge(422, "new changes an invalid value", a="longer")
    moved = version(OPEN, "v2", storage=True)
    yield definitions.merge(422, f"{name} drops a stored version", spec={"versions": [moved]})
    yield definitions.merge(200, f"{name} storage", spec={"versions": [strict | {"storage": False}, moved]})
    yield Kind("parts.example/v2", "Part").get(200, "old in the new version")
    yield definitions.merge(200, f"{name}/status without the storage version", status={"storedVersions": ["v1"]})
    yield definitions.merge(200, f"{name}/status", status={"storedVersions": ["v2"]})


def coordinating() -> Iterator[Case]:
    leases, time = Kind("coordination.k8s.io/v1", "Lease"), "2026-01-31T12:00:00.123456Z"
    yield leases.create(201, "leader", spec={"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": time})
    yield leases.create(422, "instant", spec={"leaseDurationSeconds": 0})
    yield leases.replace(200, "leader", spec={"holderIdentity": "b", "leaseTransitions": 1})
    yield leases.replace(409, "leader stale", metadata={"resourceVersion": "1"})
    yield leases.replace(422, "leader unconditional", metadata={"resourceVersion": ""})
    core, events = Kind("v1", "Event"), Kind("events.k8s.io/v1", "Event")
    subject = {"apiVersion": "example.com/v1", "kind": "Widget", "namespace": NAMESPACE, "name": "plain"}
    yield core.create(201, "plain.1", involvedObject=subject, reason="Made", message="a", count=1, type="Normal")
    yield core.patch(200, "plain.1", "strategic-merge-patch+json", {"count": 2})
    yield core.create(422, "elsewhere", involvedObject=subject | {"namespace": "other"})
    report = {"regarding": subject, "reportingController": "example.com/a", "reportingInstance": "a", "action": "Make", "reason": "Made"}
    yield events.create(201, "plain.2", eventTime=time, type="Normal", note="a", **report)
    yield events.create(422, "timeless", type="Normal", **report)
    yield events.patch(200, "plain.2", "strategic-merge-patch+json", {"series": {"count": 2, "lastObservedTime": time}})
    yield replace(core.get(200, "?fieldSelector=involvedObject.kind=Widget"), fields="items.*.message")


CASES = [*defining(), *validating(), *changing(), *applying(), *evolving(), *coordinating()]
