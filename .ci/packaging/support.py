"""What the packaging tests share."""

import os
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable, Mapping
from pathlib import Path

from versions import stated_version

ROOT = Path(__file__).resolve().parents[2]
VERSION = stated_version(ROOT)
# Generous, because the tests also run on loaded machines.
DEADLINE_SECONDS = 120


def binary() -> Path:
    return Path(os.environ["ROOMCAST_BIN"])


def bench() -> Path:
    return binary().with_name("roomcast-bench")


def attempt(*command: str | Path, env: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )


def run(*command: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Returns the output of a command that must succeed."""
    done = attempt(*command, env=env)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def tool(name: str) -> str:
    """Returns the path of a program from conda-forge, or skips the test."""
    done = subprocess.run([ROOT / ".ci/tool", name], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise unittest.SkipTest(f"install {name} or micromamba")
    return done.stdout.strip()


def scratch(test: unittest.TestCase) -> Path:
    """Returns an empty directory that is removed after the test."""
    directory = tempfile.TemporaryDirectory(prefix="packaging-")
    test.addCleanup(directory.cleanup)
    return Path(directory.name)


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out while waiting until {what}")
        time.sleep(0.1)


def placeholder_image(folder: Path, target: Path) -> None:
    """Builds the image with a small file in place of each binary, which would be slow to compress."""
    (folder / "placeholder").write_text("placeholder\n")
    run(ROOT / ".ci/image-files", folder / "placeholder", folder / "placeholder", folder / "dist/image")
    run(ROOT / ".ci/image", ROOT / "Dockerfile", folder, target, f"roomcast:{VERSION}")
