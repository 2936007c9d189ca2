"""Finalizers and garbage collection. An object that must stay is read only after another has been collected."""

from collections.abc import Iterator
from dataclasses import replace

from servers import Json

from . import Case, Kind
from .custom import define, definitions, gadgets, widgets

maps = Kind("v1", "ConfigMap")
HELD, RELEASED = {"finalizers": ["example.com/a"]}, {"finalizers": None}


def owned(*owners: Json) -> Json:
    return {"ownerReferences": owners}


def finalizing(kind: Kind) -> Iterator[Case]:
    yield kind.create(422, "malformed", metadata={"finalizers": ["a b"]})
    yield kind.create(201, "held", metadata={"finalizers": ["example.com/a", "example.com/b"]})
    yield kind.delete(409, "held by another UID", preconditions={"uid": "other"})
    yield kind.delete(200, "held")
    yield kind.delete(200, "held again")
    yield kind.create(409, "held while it is deleted")
    yield kind.merge(422, "held new finalizer", metadata={"finalizers": ["example.com/c"]})
    yield kind.merge(200, "held by one", metadata={**HELD, "deletionTimestamp": None})
    yield replace(kind.merge(200, "held released", metadata=RELEASED), fields="kind")
    yield kind.get(404, "held")


def collecting(kind: Kind) -> Iterator[Case]:
    for name in ("first", "second", "parent", "front"):
        yield kind.create(201, name)
    yield maps.create(201, "child", metadata=owned(kind.owner("first")))
    yield widgets.create(201, "grandchild", metadata=owned(maps.owner("child")))
    yield maps.create(201, "joint", metadata=owned(kind.owner("first"), kind.owner("second")))
    yield kind.delete(200, "first")
    yield widgets.gone("grandchild")
    yield maps.get(200, "joint")
    yield kind.delete(200, "second")
    yield maps.gone("joint")
    yield maps.create(201, "orphan", metadata=owned(kind.owner("parent")))
    yield replace(kind.delete(200, "parent", propagationPolicy="Orphan"), fields="")
    yield kind.gone("parent")
    yield maps.get(200, "orphan")
    yield maps.merge(200, "orphan adopted", metadata=owned(kind.owner("front")))
    yield maps.create(201, "blocker", metadata=owned(kind.owner("front", blockOwnerDeletion=True)) | HELD)
    yield kind.delete(200, "front", propagationPolicy="Foreground")
    yield maps.gone("orphan")
    yield kind.get(200, "front")
    yield replace(maps.merge(200, "blocker", metadata=RELEASED), fields="kind")
    yield kind.gone("front")
    yield maps.get(404, "blocker")


def referring() -> Iterator[Case]:
    yield maps.create(422, "no-uid", metadata=owned(widgets.owner("plain", uid="")))
    yield maps.create(422, "controllers", metadata=owned(*(widgets.owner(name, controller=True) for name in ("plain", "full"))))
    yield maps.create(201, "unknown-kind", metadata=owned(Kind("none.example/v1", "None").owner("a", uid="1")))
    yield gadgets.create(201, "namespaced-owner", metadata=owned(maps.owner("missing", uid="2")))
    yield maps.create(201, "other-uid", metadata=owned(widgets.owner("plain", uid="3")))
    yield maps.gone("other-uid")
    yield replace(maps, namespace="other").create(201, "foreign", metadata=owned(widgets.owner("plain")))
    yield replace(maps, namespace="other").gone("foreign")
    yield maps.get(200, "unknown-kind")
    yield gadgets.get(200, "namespaced-owner")
    yield maps.delete(422, "unknown-kind policy", propagationPolicy="Later")


def undefining() -> Iterator[Case]:
    name = "widgets.example.com"
    yield widgets.create(201, "last", metadata=HELD)
    yield maps.create(201, "remains", metadata=owned(widgets.owner("full")))
    yield replace(definitions.delete(200, name), fields="metadata.deletionTimestamp")
    yield maps.gone("remains")
    yield widgets.create(403, "late")
    yield widgets.get(200, "last")
    yield replace(widgets.merge(200, "last", metadata=RELEASED), fields="kind")
    yield definitions.gone(name)
    yield widgets.gone("? undefined")
    yield define(201, "Widget")
    yield widgets.get(200, "? defined again")


CASES = [*finalizing(maps), *finalizing(widgets), *collecting(maps), *collecting(gadgets), *referring(), *undefining()]
