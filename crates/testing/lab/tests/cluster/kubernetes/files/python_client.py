"""Lists, watches and executes with the Python client, whose models reject an object that lacks a required field."""

import os

from kubernetes import client, config, stream, watch

config.load_kube_config(os.environ["KUBECONFIG"])
core, apps = client.CoreV1Api(), client.AppsV1Api()


def names(listed):
    return [item.metadata.name for item in listed.items]


def watch_until(version, is_last):
    events = []
    for event in watch.Watch().stream(core.list_namespaced_pod, "default", resource_version=version, timeout_seconds=30):
        events.append(event)
        if is_last(event):
            return events
    raise AssertionError(f"the watch ended after {events}")


assert names(core.list_node()) == ["s1"]
assert "default" in names(core.list_namespace())
before = core.list_namespaced_pod("default")
assert names(before) == []

labels = {"app": "web"}
template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app:1"}]}}
spec = {"selector": {"matchLabels": labels}, "template": template}
apps.create_namespaced_deployment("default", client.V1Deployment(metadata={"name": "web"}, spec=spec))
started = watch_until(before.metadata.resource_version, lambda event: event["object"].status.phase == "Running")
assert started[0]["type"] == "ADDED", started
pod = started[-1]["object"].metadata
assert names(core.list_pod_for_all_namespaces(label_selector="app=web")) == [pod.name]
assert names(apps.list_namespaced_deployment("default")) == ["web"]
assert names(apps.list_namespaced_replica_set("default")) == [pod.owner_references[0].name]

command = ["sh", "-c", "read word; echo $word $(hostname); echo problem >&2; exit 3"]
channels = {"stdin": True, "stdout": True, "stderr": True, "tty": False}
shell = stream.stream(core.connect_get_namespaced_pod_exec, pod.name, "default", command=command, _preload_content=False, **channels)
shell.write_stdin("hello\n")
shell.run_forever(timeout=20)
result = shell.read_stdout(timeout=1), shell.read_stderr(timeout=1), shell.returncode
assert result == (f"hello {pod.name}\n", "problem\n", 3), result
assert "app:1 serves" in core.read_namespaced_pod_log(pod.name, "default")

apps.delete_namespaced_deployment("web", "default")
watch_until(pod.resource_version, lambda event: event["type"] == "DELETED")
