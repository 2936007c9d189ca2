"""RBAC decisions, for requests with a service account's token and in reviews."""

from collections.abc import Iterator
from dataclasses import replace

from servers import Json

from . import NAMESPACE, Case, Kind
from .custom import gadgets, widgets

RBAC, REVIEWS = "rbac.authorization.k8s.io/v1", "/apis/authorization.k8s.io/v1"
accounts, maps, secrets = (Kind("v1", kind) for kind in ("ServiceAccount", "ConfigMap", "Secret"))
roles, bindings = Kind(RBAC, "Role"), Kind(RBAC, "RoleBinding")
cluster_roles, cluster_bindings = Kind(RBAC, "ClusterRole", ""), Kind(RBAC, "ClusterRoleBinding", "")


def rule(verbs: str, resources: str, group: str = "", *names: str) -> Json:
    return {"verbs": verbs.split(), "resources": resources.split(), "apiGroups": [group], "resourceNames": names}


def binding(role: str, account: str, kind: str = "Role") -> Json:
    return {"roleRef": {"kind": kind, "name": role}, "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": NAMESPACE}]}


def by(account: str, kind: Kind, namespace: str | None = None) -> Kind:
    """Returns a resource for an account's requests, of whose answers only the status and kind are compared."""
    return replace(kind, account=account, fields="kind", namespace=kind.namespace if namespace is None else namespace)


def grant(account: str, *rules: Json) -> Iterator[Case]:
    yield accounts.create(201, account)
    yield roles.create(201, account, rules=rules)
    yield bindings.create(201, account, **binding(account, account))


def review(account: str, question: str, *, allowed: bool, **attributes: str) -> Iterator[Case]:
    """Asks as the account, and as an administrator about the account."""
    verb, resource = question.split()
    spec = {"resourceAttributes": {"verb": verb, "resource": resource, "namespace": NAMESPACE, **attributes}}
    user = {"user": f"system:serviceaccount:{NAMESPACE}:{account}"}
    for plural, sender, subject in (("selfsubjectaccessreviews", account, {}), ("subjectaccessreviews", "", user)):
        title, body = f"POST {plural} {account} {question} {attributes}", {"spec": {**spec, **subject}}
        yield Case(title, 201, "POST", f"{REVIEWS}/{plural}", body, account=sender, fields="status.allowed", allowed=allowed)


def reading() -> Iterator[Case]:
    yield accounts.create(201, "nobody")
    yield secrets.create(201, "named", stringData={"a": "1"})
    for kind in (maps, secrets, widgets, gadgets, Kind("v1", "Pod"), Kind("v1", "Namespace", ""), Kind("v1", "Node", "")):
        yield by("nobody", kind).get(403)
    yield Case("GET discovery as nobody", 200, "GET", "/apis", account="nobody", fields="kind")
    path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
    yield Case("POST identity", 201, "POST", path, {}, account="nobody", fields="status.userInfo.groups.*")
    yield Case("POST token as nobody", 403, "POST", f"{accounts.path}/nobody/token", {}, account="nobody")
    yield Case("POST review as nobody", 403, "POST", f"{REVIEWS}/subjectaccessreviews", {}, account="nobody")
    yield from grant("reader", rule("get list", "configmaps pods"), rule("get list create", "secrets", "", "named", "new"))
    yield by("reader", maps).get(200)
    yield by("reader", maps).get(404, "missing")
    yield by("reader", maps).get(403, "?watch=1&timeoutSeconds=1")
    yield by("reader", maps).create(403, "new")
    yield by("reader", maps, "other").get(403, "? other namespace")
    yield by("reader", maps, "").get(403, "? all namespaces")
    yield by("reader", Kind("v1", "Pod")).get(403, "web/log")
    yield replace(by("reader", secrets).get(200, "named"), fields="data.*")
    yield by("reader", secrets).get(403, "unnamed")
    yield by("reader", secrets).get(403)
    yield by("reader", secrets).get(200, "?fieldSelector=metadata.name=named")
    yield by("reader", secrets).create(403, "new")
    yield by("reader", Kind("core.example.com/v1", "Secret")).get(403, "named in another group")
    yield from review("reader", "list configmaps", allowed=True)
    yield from review("reader", "list configmaps", allowed=False, namespace="other")
    yield from review("reader", "get secrets", allowed=True, name="named")
    yield from review("reader", "get pods", allowed=False, subresource="log")
    yield bindings.delete(200, "reader")
    yield by("reader", maps).get(403, "? unbound")
    yield replace(accounts.delete(200, "reader"), fields="kind")
    yield replace(by("reader", maps).get(401, "? deleted account"), waits=True)


def writing() -> Iterator[Case]:
    yield from grant("writer", rule("patch", "*/status", "*"), rule("create delete", "widgets", "example.com"), rule("patch", "configmaps"))
    yield by("writer", widgets).create(201, "own")
    yield by("writer", widgets).merge(200, "own/status", status={"size": 1})
    yield by("writer", widgets).merge(403, "own", spec={})
    yield by("writer", widgets).replace(403, "own/status")
    yield by("writer", widgets).delete(403, "? collection")
    yield by("writer", widgets).delete(200, "own")
    yield by("writer", maps).apply(403, "created by an apply", "one")


def across_the_cluster() -> Iterator[Case]:
    yield accounts.create(201, "wide")
    labels = {"rbac.authorization.k8s.io/aggregate-to-view": "true"}
    yield cluster_roles.create(201, "toys", metadata={"labels": labels}, rules=[rule("list", "*", "example.com")])
    yield replace(bindings, namespace="other").create(201, "view", **binding("view", "wide", "ClusterRole"))
    yield replace(by("wide", widgets, "other").get(200, "? aggregated"), waits=True)
    yield by("wide", maps, "other").get(200)
    yield by("wide", secrets, "other").get(403)
    yield by("wide", widgets).get(403)
    yield by("wide", gadgets).get(403)
    group = {"kind": "Group", "name": f"system:serviceaccounts:{NAMESPACE}"}
    yield cluster_bindings.create(201, "toys", roleRef={"kind": "ClusterRole", "name": "toys"}, subjects=[group])
    yield by("wide", gadgets).get(200, "? through a group")
    yield replace(by("wide", widgets, "").get(200, "? all namespaces"), fields="items.*.name")
    yield from review("wide", "list deployments", allowed=True, group="apps", namespace="other")
    yield from review("wide", "create deployments", allowed=False, group="apps", namespace="other")


def escalating() -> Iterator[Case]:
    group = RBAC.partition("/")[0]
    yield from grant(
        "granter", rule("create patch", "roles rolebindings", group), rule("get", "pods"), rule("bind escalate", "roles", group, "writer")
    )
    own_roles, own_bindings = by("granter", roles), by("granter", bindings)
    yield own_roles.create(201, "held", rules=[rule("get", "pods", "", "web")])
    yield own_roles.create(403, "more", rules=[rule("get", "secrets")])
    yield own_roles.merge(403, "held wildcard", rules=[rule("*", "pods")])
    yield own_roles.merge(200, "writer with escalate", rules=[rule("list", "services")])
    yield own_bindings.create(201, "held", **binding("held", "nobody"))
    yield own_bindings.create(403, "more", **binding("reader", "granter"))
    yield own_bindings.create(403, "admin", **binding("cluster-admin", "granter", "ClusterRole"))
    yield own_bindings.create(404, "missing", **binding("missing", "granter"))
    yield own_bindings.create(201, "with-bind", **binding("writer", "nobody"))
    yield by("granter", cluster_bindings).create(403, "wide", **binding("toys", "granter", "ClusterRole"))
    yield by("nobody", Kind("v1", "Service")).get(200)


CASES = [*reading(), *writing(), *across_the_cluster(), *escalating()]
