"""Generates the protobuf descriptors and their type stubs when the wheel is built."""

import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FILES = ("api", "backend")
MODULE = 'from . import message_classes\n\nglobals().update(message_classes("{}.proto"))\n'


class Stubs(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        # The source distribution has copies of the repository's files.
        repository = root if (root / "PKG-INFO").exists() else root.parents[1]
        build_data["force_include"][str(repository / "LICENSE")] = "roomcast/LICENSE"
        for name, content in generate(repository / "proto/proto").items():
            target = root / "src/roomcast/_proto" / name
            # A type check may be reading the file.
            if not target.exists() or target.read_bytes() != content:
                target.write_bytes(content)


def generate(source: Path) -> dict[str, bytes]:
    with tempfile.TemporaryDirectory() as folder:
        descriptors = Path(folder, "descriptors.binpb")
        flags = [f"-I{source}", f"--pyi_out={folder}", f"--descriptor_set_out={descriptors}"]
        protos = [f"{name}.proto" for name in FILES]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *protos], check=True)
        files = {descriptors.name: descriptors.read_bytes()}
        for name in FILES:
            stub = Path(folder, f"{name}_pb2.pyi").read_bytes()
            files[f"{name}_pb2.pyi"] = stub.replace(b"import api_pb2", b"from . import api_pb2")
            files[f"{name}_pb2.py"] = MODULE.format(name).encode()
        return files
