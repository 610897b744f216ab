"""The scenarios of test_containers.py, which starts this program in new namespaces.

Usage: scenarios.py dev|compose FOLDER. The folder holds image.tar, and compose.json for `compose`.
"""

import http.client
import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

from engine import Container, Image, Mount, Network, locate
from support import VERSION, attempt, bench, binary, eventually, run

PROGRAM = "/usr/local/bin/roomcast"
BENCH = "/usr/local/bin/roomcast-bench"
CLIENTS = 6
DELIVERIES = "roomcast_deliveries_total"
# Any other key of a service would have no effect here, so it must be added to `service` first.
APPLIED = {"image", "command", "environment", "volumes", "read_only", "healthcheck", "ports", "stop_signal"}
APPLIED |= {"user", "depends_on"}
IGNORED = {"build", "restart", "stop_grace_period"}
# No port is published on loopback here, so requests name the containers' own addresses.
ANY_HOST = 'cors_origins = "*"\n'
# A proxy in the environment must not receive these requests.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(url: str) -> str:
    """Returns the body of a successful response, or an empty text."""
    try:
        with OPENER.open(url, timeout=10) as response:
            return str(response.read().decode())
    except (OSError, http.client.HTTPException):
        return ""


def metric(node: Container, name: str) -> float:
    found = re.search(rf"^{name} (\S+)", get(f"{node.url(4000)}/metrics"), re.MULTILINE)
    return float(found[1]) if found else 0


class Host:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.network = Network()
        self.roomcast = Image.unpack(folder / "image.tar", folder / "image")
        assert (self.roomcast.root / BENCH.lstrip("/")).is_file(), "the image lacks the load test"
        if "IMAGE_ARCHIVE" not in os.environ:
            self.roomcast.install(binary(), PROGRAM)
            self.roomcast.install(bench(), BENCH)
        self.client = self.roomcast.root / PROGRAM.lstrip("/")

    def haproxy(self, user: str) -> Image:
        """Returns a substitute for the official image: this machine's HAProxy and shell."""
        image = Image(self.folder / "haproxy", user, [], {"PATH": "/usr/local/sbin"}, "/")
        for program in ("haproxy", "sh", "od", "tr", "chown"):
            image.install(Path(locate(program)), f"/usr/local/sbin/{program}")
        return image

    def service(self, name: str, spec: dict[str, Any]) -> Container:
        """Creates the container of a service in the output of `docker compose config`."""
        unknown = {key for key, value in spec.items() if value} - APPLIED - IGNORED
        assert list(spec["networks"]) == ["default"], f"this test does not apply the networks of {name}"
        assert not unknown - {"networks"}, f"this test does not apply {unknown} of {name}"
        command = [word.replace("$$", "$") for word in spec["command"]]
        if spec["image"] == f"roomcast:{VERSION}":
            image = self.roomcast
        else:
            assert spec["image"].startswith("haproxy:"), spec["image"]
            image = self.haproxy(spec.get("user", "99:99"))
            if command[0] == "haproxy":
                # The entry point of the official image adds these flags.
                command[1:1] = ["-W", "-db"]
        mounts = []
        for volume in spec["volumes"]:
            source = Path(volume["source"])
            if volume["type"] == "volume":
                # A new volume starts as a copy of the image's directory, including its owner.
                source = self.folder / f"volume-{source}"
                content = image.root / volume["target"].lstrip("/")
                if content.exists():
                    assert not source.exists(), f"{name} shares a data volume"
                    run("cp", "--archive", content, source)
                source.mkdir(exist_ok=True)
            else:
                # A copy, because the umask of the checkout may hide the file from the image's user.
                copy = self.folder / f"bind-{source.name}"
                run("cp", "--recursive", "--no-preserve=mode", source, copy)
                source = copy
            mounts.append(Mount(source, volume["target"], volume.get("read_only", False)))
        environment = spec.get("environment", {})
        container = Container(name, image, self.network, self.folder / name, command, environment)
        container.create(mounts, spec.get("read_only", False))
        return container

    def serves(self, url: str) -> None:
        """Waits for the demo page, and for an exchange of events over WebSocket and long-polling."""
        eventually("the demo page is served", lambda: "<title>" in get(f"{url}/"))
        eventually(
            "clients exchange events", lambda: attempt(self.client, "check", "--url", url).returncode == 0
        )


def dev(host: Host) -> None:
    """`docker run -p 3000:3000 IMAGE dev`, and then `docker stop`."""
    document = host.folder / "cluster.toml"
    document.write_text(ANY_HOST)
    command = ["dev", "--document", "/cluster.toml"]
    container = Container("dev", host.roomcast, host.network, host.folder / "dev", command)
    container.create([Mount(document, "/cluster.toml", read_only=True)], read_only=False)
    container.start()
    host.serves(container.url(3000))
    load = ["roomcast-bench", "http://localhost:3000", "--clients=2", "--rate=2", "--duration=1s"]
    assert container.succeeds(load), "the load test fails inside the container"
    assert not get(f"{container.url(4001)}/v1/status"), "the API is reachable from outside the container"
    assert container.stop(signal.SIGTERM) == 0


def compose(host: Host) -> None:
    """`docker compose up`, a changed document, the loss and return of a node, and then `docker compose stop`."""
    specs = json.loads((host.folder / "compose.json").read_text())["services"]
    containers = {name: host.service(name, spec) for name, spec in specs.items()}
    entry = containers["load-balancer"]
    nodes = [containers[name] for name in ("node1", "node2", "node3")]

    def is_healthy(node: Container) -> bool:
        kind, *command = specs[node.name]["healthcheck"]["test"]
        assert kind == "CMD", "the image has no shell"
        return node.succeeds(command)

    def total(name: str) -> float:
        return sum(metric(node, name) for node in nodes if node.name in host.network.addresses)

    def delivers(clients: subprocess.Popen[str]) -> bool:
        """Waits until the running nodes have delivered further events, or until the clients have exited."""
        goal = total(DELIVERIES) + 10 * CLIENTS
        eventually("events are delivered", lambda: clients.poll() is not None or total(DELIVERIES) >= goal)
        return clients.poll() is None

    def start_clients() -> subprocess.Popen[str]:
        """The clients do not retry their first connection, which can fail on a loaded machine."""
        command = [str(host.client), "check", "--url", url, "--for", "10m", "--clients", str(CLIENTS)]
        for _ in range(5):
            clients = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            if delivers(clients):
                return clients
            host.serves(url)
        raise AssertionError(clients.communicate()[0])

    def is_in_rotation(node: Container) -> bool:
        before = metric(node, "roomcast_session_opens_total")
        for _ in nodes:
            attempt(host.client, "check", "--url", url)
        return metric(node, "roomcast_session_opens_total") > before

    watcher = containers["document"]
    assert all(list(specs[each.name]["depends_on"]) == ["secret"] for each in (watcher, *nodes))
    setup = containers["secret"]
    setup.start()
    assert setup.process and setup.process.wait(120) == 0
    written = (host.folder / "volume-secret/secret.toml").read_text()
    assert re.fullmatch(r"secret = \['[0-9a-f]{64}'\]\n", written)
    # The load balancer and the watcher start first, when no name resolves yet.
    for container in (entry, watcher, *nodes):
        container.start()
    [port] = specs[entry.name]["ports"]
    url = entry.url(port["target"])
    eventually("all nodes are healthy", lambda: all(map(is_healthy, nodes)))
    # An editor replaces the file.
    edited = host.folder / "bind-compose/edited"
    edited.write_text(ANY_HOST)
    edited.replace(edited.with_name("cluster.toml"))
    host.serves(url)
    consoles = [f"{node.url(specs[node.name]['ports'][0]['target'])}/console/" for node in nodes]
    eventually("all consoles are served", lambda: all("<title>" in get(each) for each in consoles))
    assert not any(os.access(node.root / "etc", os.W_OK) for node in nodes), "a root file system is writable"

    clients = start_clients()
    # The node with the most clients is killed.
    nodes.sort(key=lambda node: metric(node, "roomcast_sockets"), reverse=True)
    nodes[0].stop(signal.SIGKILL)
    eventually("all clients have moved", lambda: total("roomcast_sockets") > CLIENTS)
    assert delivers(clients), clients.communicate()[0]
    clients.terminate()
    summary = clients.communicate()[0]
    assert clients.returncode == 0 and "0 lost, 0 duplicated, 0 out of order" in summary, summary
    assert " 0 disconnects" not in summary, summary

    # The node returns with its volume and a new address.
    nodes[0].start()
    eventually("the node is healthy again", lambda: is_healthy(nodes[0]))
    eventually("the node receives clients again", lambda: is_in_rotation(nodes[0]))
    entry.stop(signal.Signals[specs[entry.name]["stop_signal"]])
    assert watcher.stop(signal.SIGTERM) == 0
    assert nodes[0].stop(signal.SIGTERM) == 0


if __name__ == "__main__":
    os.umask(0o022)
    {"dev": dev, "compose": compose}[sys.argv[1]](Host(Path(sys.argv[2])))
