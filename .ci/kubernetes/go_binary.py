"""Reads the reflection data and protobuf descriptors of a position-independent Go program for x86-64."""

import re
import struct
import zlib
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# Values of Go's reflect.Kind.
KINDS = {1: "bool", 5: "int32", 6: "int64", 8: "byte", 14: "float64", 21: "map", 22: "pointer", 23: "slice", 24: "string", 25: "struct"}
# Offsets within the types of Go's package internal/abi.
FLAGS, KIND, NAME, ELEMENT, MAP_VALUE, FIELDS, PACKAGE = 20, 23, 40, 48, 56, 56, 80
IS_NAMED, HAS_TAG, FIELD_SIZE = 4, 2, 24


@dataclass
class Field:
    name: str
    type: int
    tags: dict[str, str]


def varint(data: bytes, at: int) -> tuple[int, int]:
    """Returns a variable-length integer and the position after it."""
    if data[at] < 128:
        return data[at], at + 1
    rest, end = varint(data, at + 1)
    return rest << 7 | data[at] & 127, end


def message(data: bytes) -> dict[int, list[bytes]]:
    """Splits a protobuf message that has only integers and length-delimited fields."""
    fields: dict[int, list[bytes]] = defaultdict(list)
    at = 0
    while at < len(data):
        key, start = varint(data, at)
        value, at = varint(data, start)
        if key & 7 == 2:
            start, at = at, at + value
        fields[key >> 3].append(data[start:at])
    return fields


class Binary:
    """A Go program. A type is identified by its position in the file."""

    def __init__(self, path: Path) -> None:
        self.data = path.read_bytes()
        (table,) = struct.unpack_from("<Q", self.data, 40)
        size, count, names = struct.unpack_from("<3H", self.data, 58)
        headers = [struct.unpack_from("<I12x3Q", self.data, table + size * index) for index in range(count)]
        text = self.data[headers[names][2] :]
        sections = {text[name : text.index(0, name)]: place for name, *place in headers}
        address, self.types, _ = sections[b".data.rel.ro"]
        self.load_address: int = address - self.types
        _, start, length = sections[b".data.rel.ro.typelink"]
        self.links = struct.unpack_from(f"<{length // 4}i", self.data, start)

    def integer(self, at: int, size: int) -> int:
        return int.from_bytes(self.data[at : at + size], "little", signed=True)

    def pointer(self, at: int) -> int:
        return self.integer(at, 8) - self.load_address

    def text(self, at: int) -> tuple[str, int]:
        length, start = varint(self.data, at)
        return self.data[start : start + length].decode(), start + length

    def kind(self, at: int) -> str:
        return KINDS.get(self.data[at + KIND] & 31, "other")

    def element(self, at: int) -> int:
        return self.pointer(at + (MAP_VALUE if self.kind(at) == "map" else ELEMENT))

    def name(self, at: int) -> str:
        """Returns a struct's name with its package, as protobuf spells it: k8s.io.api.core.v1.Pod."""
        package, name = (self.text(self.types + self.integer(at + part, 4) + 1)[0] for part in (PACKAGE, NAME))
        return f"{package.replace('/', '.').replace('-', '_')}.{name.partition('.')[2]}"

    def structs(self) -> dict[str, int]:
        linked = (self.types + offset for offset in self.links)
        targets = (self.element(at) for at in linked if self.kind(at) == "pointer")
        return {self.name(at): at for at in targets if self.kind(at) == "struct" and self.data[at + FLAGS] & IS_NAMED}

    def fields(self, at: int) -> Iterator[Field]:
        for index in range(self.integer(at + FIELDS + 8, 8)):
            field = self.pointer(at + FIELDS) + index * FIELD_SIZE
            name, end = self.text(self.pointer(field) + 1)
            tags = self.text(end)[0] if self.data[self.pointer(field)] & HAS_TAG else ""
            yield Field(name, self.pointer(field + 8), dict(re.findall(r'(\w+):"([^"]*)"', tags)))

    def field_numbers(self) -> dict[str, dict[str, int]]:
        """Returns the protobuf numbers by message and lower-case field name."""
        numbers = {}
        for gzip in re.finditer(rb"\x1f\x8b\x08\0\0\0\0\0\x02\xff", self.data):
            content = zlib.decompressobj(31).decompress(self.data[gzip.start() : gzip.start() + 2**20])
            if b"/generated.proto" not in content[:200]:
                continue
            file = message(content)
            for descriptor in map(message, file[4]):
                name = f"{file[2][0].decode()}.{descriptor[1][0].decode()}"
                numbers[name] = {field[1][0].decode().lower(): varint(field[3][0], 0)[0] for field in map(message, descriptor[2])}
        return numbers
