"""Runs containers with namespaces alone, for machines without a container engine.

The calling process must have its own network, mount and PID namespaces. It plays the host. The kernel removes
all processes, mounts and interfaces when that process exits.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tarfile
import threading
from dataclasses import dataclass, field
from pathlib import Path

from support import attempt, run

# A private network, which exists only inside the namespaces.
SUBNET = "172.30.0"
HOST = f"{SUBNET}.1"


@dataclass
class Image:
    """An unpacked image."""

    root: Path
    user: str
    entrypoint: list[str]
    environment: dict[str, str]
    directory: str

    @classmethod
    def unpack(cls, archive: Path, root: Path) -> "Image":
        with tarfile.open(archive) as outer:
            files = {each.name: file.read() for each in outer if (file := outer.extractfile(each))}
        [manifest] = json.loads(files["manifest.json"])
        root.mkdir()
        for layer in manifest["Layers"]:
            subprocess.run(["tar", "-xz", "--numeric-owner", "-C", root], input=files[layer], check=True)
        config = json.loads(files[manifest["Config"]])["config"]
        environment = dict(each.split("=", 1) for each in config["Env"])
        return cls(root, config["User"], config["Entrypoint"], environment, config["WorkingDir"])

    def install(self, program: Path, path: str) -> None:
        """Copies a program of this machine into the image, with its shared libraries."""
        libraries = re.findall(r"(/\S+) \(0x", attempt("ldd", program).stdout)
        for source, target in [(str(program), path), *((each, each) for each in libraries)]:
            run("install", "-D", source, self.root / target.lstrip("/"))


@dataclass
class Mount:
    source: Path
    target: str
    read_only: bool = False


class Network:
    """A bridge with a DNS server that resolves the names of the running containers."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.count = 1
        self.namespaces: dict[str, subprocess.Popen[bytes]] = {}
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "name", "bridge0", "type", "bridge")
        run("ip", "address", "add", f"{HOST}/24", "dev", "bridge0")
        # Otherwise the bridge takes the hardware address of a port, which changes when a container ends.
        run("ip", "link", "set", "dev", "bridge0", "address", "02:00:00:00:00:01", "up")
        self.dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.dns.bind((HOST, 53))
        threading.Thread(target=self._serve_names, daemon=True).start()

    def _serve_names(self) -> None:
        while True:
            query, sender = self.dns.recvfrom(4096)
            end = query.index(0, 12)
            # The names of containers have one label.
            address = self.addresses.get(query[13:end].decode(errors="replace"))
            record = b""
            if address and query[end + 1 : end + 3] == b"\0\1":
                # A pointer to the name in the question, type A, class IN, 600 seconds, four bytes.
                record = bytes.fromhex("c00c 0001 0001 00000258 0004") + socket.inet_aton(address)
            flags = bytes.fromhex("8180" if address else "8183")
            counts = bytes([0, 1, 0, bool(record), 0, 0, 0, 0])
            self.dns.sendto(query[:2] + flags + counts + query[12 : end + 5] + record, sender)

    def attach(self, name: str) -> None:
        """Creates a network namespace with an address that was never used before."""
        self.count += 1
        link, address = f"veth{self.count}", f"{SUBNET}.{self.count}"
        # This process keeps the namespace alive. It prints a line once the namespace exists.
        command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout and holder.stdout.readline()
        self.namespaces[name] = holder
        run(
            "ip",
            "link",
            "add",
            "name",
            link,
            "type",
            "veth",
            "peer",
            "name",
            "eth0",
            "netns",
            str(holder.pid),
        )
        run("ip", "link", "set", "dev", link, "master", "bridge0", "up")
        setup = f"ip link set lo up && ip address add {address}/24 dev eth0 && ip link set eth0 up"
        run(*self.enter(name), "sh", "-c", setup)
        self.addresses[name] = address

    def detach(self, name: str) -> None:
        link = "veth" + self.addresses.pop(name).rpartition(".")[2]
        run("ip", "link", "delete", "dev", link)
        self.namespaces.pop(name).communicate()

    def enter(self, name: str) -> list[str]:
        return [locate("nsenter"), f"--net=/proc/{self.namespaces[name].pid}/ns/net"]


def locate(program: str) -> str:
    path = shutil.which(program)
    assert path, f"{program} is not installed"
    return path


def bind(source: Path, target: Path, read_only: bool = False) -> None:
    run("mount", "--bind", source, target)
    if read_only:
        run("mount", "-o", "remount,bind,ro", target)


@dataclass
class Container:
    """Runs a command as process 1 and as the image's user. It sees only the image's files and its mounts."""

    name: str
    image: Image
    network: Network
    root: Path
    command: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    process: subprocess.Popen[bytes] | None = None

    def create(self, mounts: list[Mount], read_only: bool) -> None:
        run("cp", "--archive", "--link", self.image.root, self.root)
        for folder in ("proc", "etc"):
            (self.root / folder).mkdir(exist_ok=True)
        (self.root / "etc/resolv.conf").write_text(f"nameserver {HOST}\noptions ndots:0\n")
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        # Every container engine provides these. The static binary opens both random devices.
        devices = ("/dev/null", "/dev/random", "/dev/urandom")
        mounts = [*mounts, *(Mount(Path(device), device) for device in devices)]
        targets = [self.root / mount.target.lstrip("/") for mount in mounts]
        for mount, target in zip(mounts, targets):
            (target if mount.source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
        bind(self.root, self.root, read_only)
        for mount, target in zip(mounts, targets):
            bind(mount.source, target, mount.read_only)

    def _inside(self, command: list[str]) -> tuple[list[str], dict[str, str]]:
        user, group = self.image.user.split(":")
        isolation = [locate("unshare"), "--mount", "--pid", "--fork", "--mount-proc", f"--root={self.root}"]
        identity = [f"--wd={self.image.directory}", f"--setuid={user}", f"--setgid={group}"]
        environment = self.image.environment | self.environment
        return [*self.network.enter(self.name), *isolation, *identity, *command], environment

    def start(self) -> None:
        self.network.attach(self.name)
        command, environment = self._inside([*self.image.entrypoint, *self.command])
        with self.root.with_suffix(".log").open("a") as log:
            self.process = subprocess.Popen(
                command,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def succeeds(self, command: list[str]) -> bool:
        """Runs another command in the container, as a health check does."""
        full, environment = self._inside(command)
        return attempt(*full, env=environment).returncode == 0

    def stop(self, number: signal.Signals) -> int:
        """Sends a signal to process 1 alone, as a container engine does. Returns the exit code."""
        assert self.process
        for status in Path("/proc").glob("[0-9]*/status"):
            try:
                if f"\nPPid:\t{self.process.pid}\n" in status.read_text():
                    os.kill(int(status.parent.name), number)
            except (FileNotFoundError, ProcessLookupError):
                continue
        code = self.process.wait(120)
        self.network.detach(self.name)
        return code

    def url(self, port: int) -> str:
        """Returns the address that an engine would forward a published port to."""
        return f"http://{self.network.addresses[self.name]}:{port}"
