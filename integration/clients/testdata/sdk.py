# What a program with Docker's Python SDK does with a swarm. Run with DOCKER_HOST and the image's name; every assert is a promise.
import sys
import time

import docker

image = sys.argv[1]
c = docker.from_env(timeout=60)


def eventually(what, check):
    deadline = time.time() + 120
    while True:
        got = check()
        if got:
            return got
        assert time.time() < deadline, what
        time.sleep(0.2)


def remove(network):
    try:
        network.remove()
        return True
    except docker.errors.APIError as e:  # a task of it still stops
        assert "in use" in str(e), e


assert c.ping() and c.version()["ApiVersion"]
assert c.swarm.attrs["JoinTokens"]["Worker"].startswith("SWMTKN-1-")
assert {n.attrs["Description"]["Hostname"] for n in c.nodes.list()} == {"node1", "node2"}
began = int(time.time()) - 1

net = c.networks.create("sdk", driver="overlay", attachable=True, labels={"a": "b"})
secret = c.secrets.create(name="sdk-secret", data=b"hunter2")
config = c.configs.create(name="sdk-config", data=b"x=1")
web = c.services.create(
    image, name="sdk", networks=["sdk"], env=["A=1"], labels={"tier": "web"},
    mode=docker.types.ServiceMode("replicated", replicas=2),
    endpoint_spec=docker.types.EndpointSpec(ports={8191: 8080}),
    secrets=[docker.types.SecretReference(secret.id, "sdk-secret")],
    configs=[docker.types.ConfigReference(config.id, "sdk-config")],
)
running = lambda: [t for t in web.tasks({"desired-state": "running"}) if t["Status"]["State"] == "running"]
eventually("two tasks run", lambda: len(running()) == 2)
assert [s.name for s in c.services.list(filters={"label": "tier=web"})] == ["sdk"]
assert {t["NodeID"] for t in running()} == {n.id for n in c.nodes.list()}
eventually("logs of both", lambda: sum(b"serving as" in line for line in web.logs(stdout=True, stderr=True)) >= 2)

try:
    c.services.create(image, name="sdk")
    raise AssertionError("a second service of one name")
except docker.errors.APIError as e:
    assert e.status_code == 409, e

version = web.version
web.reload()
assert web.scale(3)
eventually("three tasks run", lambda: len(running()) == 3)
web.reload()
assert web.version > version
before = {t["ID"] for t in running()}
assert web.force_update()
eventually("all replaced", lambda: len(running()) == 3 and not before & {t["ID"] for t in running()})

web.remove()
eventually("no tasks", lambda: not [t for t in c.api.tasks() if t["ServiceID"] == web.id and t["Status"]["State"] == "running"])
secret.remove()
config.remove()
eventually("the network is free", lambda: remove(net))
seen = {(e["Type"], e["Action"], e["Actor"]["Attributes"]["name"]) for e in c.events(since=began, until=int(time.time()) + 1, decode=True) if e.get("scope") == "swarm"}
for kind in ("service", "secret", "config", "network"):
    name = {"service": "sdk", "network": "sdk"}.get(kind, "sdk-" + kind)
    for action in ("create", "remove"):
        assert (kind, action, name) in seen, (kind, action, name, seen)
print("all well")
