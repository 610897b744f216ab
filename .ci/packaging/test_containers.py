"""Runs the image and compose.yaml without a container engine. engine.py describes how.

The image is the archive in IMAGE_ARCHIVE. Without that variable, it is built around ROOMCAST_BIN.
"""

import json
import os
import shutil
import sys
import unittest
from pathlib import Path

from support import ROOT, VERSION, attempt, placeholder_image, run, scratch, tool

# The scenario is process 1, so the kernel ends all other processes when the scenario ends.
ISOLATION = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
# What the scenarios need from the kernel.
PROBE = """ip link add name br0 type bridge && ip link add name v0 type veth peer name v1 && mount --bind /dev /dev &&
    unshare --mount --pid --fork --mount-proc --root=/ --setuid=65532 --setgid=65532 /bin/true"""
TAIL_LINES = 25


def environment() -> dict[str, str]:
    """The user's own settings for Roomcast and Compose must not reach the test."""
    names = ("HOME", "ROOMCAST_BIN", "IMAGE_ARCHIVE")
    path = f"{os.environ['PATH']}:/usr/sbin:/sbin"
    return {"PATH": path, **{name: os.environ[name] for name in names if name in os.environ}}


def compose_config(folder: Path = ROOT) -> str:
    """Returns compose.yaml as Docker Compose resolves it. Compose rejects an invalid file."""
    has_plugin = shutil.which("docker") and attempt("docker", "compose", "version").returncode == 0
    compose = ["docker", "compose"] if has_plugin else [tool("docker-compose")]
    options = ["--env-file", os.devnull, "--file", str(folder / "compose.yaml")]
    return run(*compose, *options, "config", "--format", "json", env=environment())


class Containers(unittest.TestCase):
    def play(self, scenario: str, folder: Path) -> None:
        if (
            not shutil.which("unshare")
            or attempt(*ISOLATION, "sh", "-c", PROBE, env=environment()).returncode
        ):
            self.skipTest("UNSUPPORTED: this user may not create network and mount namespaces")
        if archive := os.environ.get("IMAGE_ARCHIVE"):
            (folder / "image.tar").symlink_to(archive)
        else:
            placeholder_image(folder, folder / "image.tar")
        script = Path(__file__).with_name("scenarios.py")
        done = attempt(*ISOLATION, sys.executable, "-B", script, scenario, folder, env=environment())
        if done.returncode != 0:
            logs = {
                log.name: log.read_text().splitlines()[-TAIL_LINES:] for log in sorted(folder.glob("*.log"))
            }
            tails = [line for name, lines in logs.items() for line in (f"--- {name}", *lines)]
            self.fail("\n".join([*tails, done.stdout, done.stderr]))

    def test_dev_serves_the_demo_to_another_network_namespace(self) -> None:
        self.play("dev", scratch(self))

    def test_compose_is_valid_and_publishes_ports_on_loopback_only(self) -> None:
        services = json.loads(compose_config())["services"].values()
        ports = [port for each in services for port in each.get("ports", [])]
        self.assertEqual({port.get("host_ip") for port in ports}, {"127.0.0.1"})

    def test_compose_builds_the_image_of_all_nodes_once(self) -> None:
        services = json.loads(compose_config())["services"].values()
        nodes = [each for each in services if not each["image"].startswith("haproxy:")]
        self.assertEqual({node["image"] for node in nodes}, {f"roomcast:{VERSION}"})
        builds = [node["build"] for node in nodes if "build" in node]
        self.assertEqual(builds, [{"context": str(ROOT), "dockerfile": "Dockerfile"}])

    def test_the_compose_file_of_the_archive_needs_no_source(self) -> None:
        folder = scratch(self)
        archive = run(ROOT / ".ci/archive", "/bin/echo", "/bin/echo", folder).strip()
        run("tar", "-xzf", archive, "--strip-components=1", "-C", folder)
        expected = json.loads(compose_config().replace(f'"{ROOT}/', f'"{folder}/'))
        del expected["services"]["node1"]["build"]
        self.assertEqual(json.loads(compose_config(folder)), expected)

    def test_compose_loses_no_event_when_a_node_is_killed(self) -> None:
        folder = scratch(self)
        (folder / "compose.json").write_text(compose_config())
        self.play("compose", folder)
