"""The requests that operators.py sends, in order, each with the status that Kubernetes answers."""

from dataclasses import dataclass, field
from typing import Any

from servers import Json

NAMESPACE = "ops"


@dataclass(frozen=True)
class Lookup:
    """Stands for a field of an object's metadata, which differs between the servers."""

    path: str
    key: str


@dataclass
class Case:
    title: str
    code: int
    method: str
    path: str
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)
    # The service account that sends the request. The default is an administrator.
    account: str = ""
    # The pattern of the fields that are compared after a success.
    fields: str = "*"
    # Whether the request is repeated until a controller has caused its status.
    waits: bool = False
    # The decision that Kubernetes must give in a review.
    allowed: bool | None = None


@dataclass(frozen=True)
class Kind:
    """Makes the requests for one resource. The first word of a title is the object's name, with any subresource and query."""

    version: str
    kind: str
    namespace: str = NAMESPACE
    account: str = ""
    fields: str = "*"

    @property
    def path(self) -> str:
        scope = f"/namespaces/{self.namespace}" if self.namespace else ""
        return f"/{'apis' if '/' in self.version else 'api'}/{self.version}{scope}/{self.kind.lower()}s"

    def document(self, title: str, metadata: Json | None = None, **fields: Any) -> Json:
        name = title.replace("/", " ").replace("?", " ").split()[0]
        return {"apiVersion": self.version, "kind": self.kind, "metadata": {"name": name, **(metadata or {})}, **fields}

    def request(self, code: int, title: str, method: str, body: object = None) -> Case:
        name, mark, query = title.split(" ", maxsplit=1)[0].partition("?")
        path = self.path + (f"/{name}" if name and method != "POST" else "") + mark + query
        sender = f" as {self.account}" if self.account else ""
        return Case(f"{method} {self.kind} {title}{sender}", code, method, path, body, account=self.account, fields=self.fields)

    def create(self, code: int, title: str, **fields: Any) -> Case:
        return self.request(code, title, "POST", self.document(title, **fields))

    def get(self, code: int, title: str = "") -> Case:
        return self.request(code, title, "GET")

    def gone(self, title: str) -> Case:
        case = self.get(404, title)
        case.waits = True
        return case

    def delete(self, code: int, title: str, **options: Any) -> Case:
        return self.request(code, title, "DELETE", options)

    def replace(self, code: int, title: str, **fields: Any) -> Case:
        document = self.document(title, **fields)
        document["metadata"].setdefault("resourceVersion", Lookup(f"{self.path}/{document['metadata']['name']}", "resourceVersion"))
        return self.request(code, title, "PUT", document)

    def patch(self, code: int, title: str, encoding: str, body: object) -> Case:
        case = self.request(code, title, "PATCH", body)
        case.headers["Content-Type"] = f"application/{encoding}"
        return case

    def merge(self, code: int, title: str, **fields: Any) -> Case:
        return self.patch(code, title, "merge-patch+json", fields)

    def apply(self, code: int, title: str, manager: str, **fields: Any) -> Case:
        case = self.patch(code, title, "apply-patch+yaml", self.document(title, **fields))
        case.path += f"?fieldManager={manager}"
        return case

    def owner(self, name: str, **fields: Any) -> Json:
        return {"apiVersion": self.version, "kind": self.kind, "name": name, "uid": Lookup(f"{self.path}/{name}", "uid"), **fields}
