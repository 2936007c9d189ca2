"""Compares the answers of Kubernetes and Roost, and reports the differences that the documentation does not permit."""

import re
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from servers import Json

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/kubernetes-differences.md"
# The path of a field, and its values in Kubernetes and in Roost.
Difference = tuple[str, object, object]


def differences(real: object, ours: object, path: tuple[str, ...] = ()) -> Iterator[Difference]:
    if isinstance(real, list) and isinstance(ours, list):
        real, ours = dict(enumerate(real)), dict(enumerate(ours))
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in sorted(real.keys() | ours.keys()):
            yield from differences(real.get(key), ours.get(key), (*path, str(key)))
    elif real != ours:
        yield ".".join(path), real, ours


def causes(status: Json) -> set[str]:
    return {f"{cause.get('field')} {cause.get('reason')}" for cause in status.get("details", {}).get("causes", [])}


def compare(real_code: int, real: Json, our_code: int, ours: Json) -> Iterator[Difference]:
    if (real_code, real.get("reason")) != (our_code, ours.get("reason")):
        yield "reason", f"{real_code} {real.get('message', '')}", f"{our_code} {ours.get('message', '')}"
    elif real_code < 300:
        yield from differences(real, ours)
    # Kubernetes often reports one mistake several times, so one common cause is enough.
    elif causes(real) and not causes(real) & causes(ours):
        yield "causes", sorted(causes(real)), sorted(causes(ours))


class Report:
    def __init__(self, heading: str) -> None:
        """Reads the patterns for the request and for the field from each row of the table under a heading."""
        section = DOCUMENT.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
        rows = re.findall(r"^\| `([^`]+)` \|([^|]+)\|", section, re.MULTILINE)
        self.counts = {(request, field): 0 for request, fields in rows for field in re.findall(r"`([^`]+)`", fields)}
        self.requests = self.failures = 0

    def fail(self, message: str) -> None:
        self.failures += 1
        print(message, flush=True)

    def add(self, title: str, found: Iterable[Difference]) -> None:
        self.requests += 1
        for field, real, ours in found:
            if rule := next((rule for rule in self.counts if fnmatchcase(title, rule[0]) and fnmatchcase(field, rule[1])), None):
                self.counts[rule] += 1
            else:
                self.fail(f"{title}: {field}: Kubernetes {real!r:.240}, Roost {ours!r:.240}")

    def finish(self) -> int:
        """Prints the summary, and returns the exit status."""
        for (request, field), count in self.counts.items():
            print(f"permitted {count} times: {request}: {field}")
        print(f"{self.requests} requests, {self.failures} differences that {DOCUMENT.name} does not list")
        return 1 if self.failures else 0
