"""What programs do that know Consul by a library: Debian's python3-consul2. Its one argument is the endpoint's address."""

import sys
import threading
import time

import consul

NEWS = "20s"
agent = consul.Consul(host=sys.argv[1])


def waits(read, change):
    """What a read says that waits for news, and how long that took: the change comes a little later."""
    late = threading.Timer(0.3, change)
    late.start()
    began = time.monotonic()
    said = read()
    late.join()
    took = time.monotonic() - began
    assert took < 10, f"told after {took} s"
    return said


def services():
    check = consul.Check.ttl("60s")
    assert agent.agent.service.register("web", "web1", address="10.9.0.1", port=80, tags=["blue"], check=check)
    assert agent.agent.service.register("web", "web2", address="10.9.0.2", port=81, tags=["green"])
    assert agent.catalog.services()[1]["web"] == ["blue", "green"]
    ports = {one["ServicePort"] for one in agent.catalog.service("web")[1]}
    assert ports == {80, 81}, ports
    assert [one["ServiceID"] for one in agent.catalog.service("web", tag="green")[1]] == ["web2"]
    assert set(agent.agent.services()) == {"web1", "web2"}
    node = agent.catalog.service("web")[1][0]["Node"]
    assert node in {one["Node"] for one in agent.catalog.nodes()[1]}
    assert set(agent.catalog.node(node)[1]["Services"]) == {"web1", "web2"}


def targets():
    """What Prometheus reads for its consul_sd_configs, which Debian's is built without."""
    datacenter = agent.agent.self()["Config"]["Datacenter"]
    for one in agent.health.service("web")[1]:
        node, service = one["Node"], one["Service"]
        assert node["Datacenter"] == datacenter and service["Address"] and service["Port"]
        for words in (node["Meta"], node["TaggedAddresses"], service["Meta"], service["TaggedAddresses"]):
            assert isinstance(words, dict), words
        assert isinstance(service["Tags"], list) and isinstance(one["Checks"], list)


def passing(**more):
    index, found = agent.health.service("web", passing=True, **more)
    return index, [one["Service"]["ID"] for one in found]


def health():
    index, found = passing()
    assert found == ["web2"], "a check that nobody has reported is critical"
    _, found = waits(lambda: passing(index=index, wait=NEWS), lambda: agent.agent.check.ttl_pass("service:web1", "up"))
    assert found == ["web1", "web2"], found
    assert agent.health.checks("web")[1][0]["Output"] == "up"
    assert agent.agent.service.maintenance("web2", "true", "work")
    assert passing()[1] == ["web1"]
    assert agent.agent.service.maintenance("web2", "false")
    assert agent.agent.check.ttl_fail("service:web1")
    assert [one["CheckID"] for one in agent.health.state("critical")[1]] == ["service:web1"]


def keys():
    index, missing = agent.kv.get("app/name")
    assert missing is None
    put = lambda: agent.kv.put("app/name", "one", cas=0)
    _, pair = waits(lambda: agent.kv.get("app/name", index=index, wait=NEWS), put)
    assert pair["Value"] == b"one", pair
    assert not agent.kv.put("app/name", "two", cas=0), "it is there"
    assert agent.kv.put("app/name", "two", cas=pair["ModifyIndex"])
    assert not agent.kv.put("app/name", "three", cas=pair["ModifyIndex"]), "it is another since"
    assert agent.kv.put("app/old/name", b"\x00\xff", flags=7)
    assert agent.kv.get("app/", keys=True, separator="/")[1] == ["app/name", "app/old/"]
    assert [one["Value"] for one in agent.kv.get("app/", recurse=True)[1]] == [b"two", b"\x00\xff"]
    assert agent.kv.delete("app/", recurse=True)
    assert agent.kv.get("app/", recurse=True)[1] is None


def locks():
    mine, other = (agent.session.create(name=name, ttl=60, lock_delay=0) for name in ("mine", "other"))
    assert agent.kv.put("leader", "me", acquire=mine)
    assert not agent.kv.put("leader", "you", acquire=other), "it is held"
    index, pair = agent.kv.get("leader")
    assert pair["Session"] == mine and pair["LockIndex"] == 1, pair
    assert agent.session.renew(mine)["Name"] == "mine"
    _, pair = waits(lambda: agent.kv.get("leader", index=index, wait=NEWS), lambda: agent.session.destroy(mine))
    assert "Session" not in pair, "who has gone holds nothing"
    assert agent.session.info(mine)[1] is None
    assert agent.kv.put("leader", "you", acquire=other)
    assert agent.kv.put("leader", "you", release=other)
    assert {one["ID"] for one in agent.session.list()[1]} == {other}
    assert agent.session.destroy(other)


def farewell():
    index, _ = agent.health.service("web")
    gone = lambda: agent.agent.service.deregister("web1")
    _, left = waits(lambda: agent.health.service("web", index=index, wait=NEWS), gone)
    assert [one["Service"]["ID"] for one in left] == ["web2"], left
    assert agent.catalog.register("printer", "10.9.0.9", service={"service": "print", "port": 631})
    assert agent.catalog.service("print")[1][0]["Address"] == "10.9.0.9"
    assert agent.catalog.deregister("printer")
    assert agent.catalog.service("print")[1] == []
    assert agent.agent.service.deregister("web2")
    assert agent.catalog.service("web")[1] == []
    assert "web" not in agent.catalog.services()[1]


assert agent.status.leader() in agent.status.peers()
for part in (services, targets, health, keys, locks, farewell):
    part()
    print(part.__name__)
