"""Lists the tests of Rust test programs, and runs one test within limits."""

import os
import re
import signal
import subprocess
import threading
import time
from array import array
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

LIMITS = ["prlimit", f"--data={3 << 30}", f"--fsize={4 << 30}", "--core=0"]
# A property test must run the same cases each time, or it would reach other mutants.
ENVIRONMENT = {
    "PROPTEST_RNG_SEED": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
    "RUST_BACKTRACE": "0",
}
STOP = threading.Event()


@dataclass
class Run:
    outcome: str
    seconds: float
    reached: list[int]


@dataclass
class Test:
    executable: str
    folder: Path
    name: str

    def run(self, mutant: int | None, timeout: float) -> Run:
        with TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
            reached = Path(scratch, "reached")
            reached.touch()
            own = {"MUTANT": str(mutant), "MUTANTS_REACHED": str(reached), "TMPDIR": scratch}
            began = time.monotonic()
            with subprocess.Popen(
                [*LIMITS, self.executable, "--exact", self.name, "--nocapture"],
                cwd=self.folder,
                env=os.environ | ENVIRONMENT | own,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            ) as child:
                while child.poll() is None and time.monotonic() < began + timeout:
                    if STOP.wait(0.01):
                        break
                outcome = {0: "passed", None: "timed out"}.get(child.poll(), "failed")
                with suppress(ProcessLookupError):
                    os.killpg(child.pid, signal.SIGKILL)
            if STOP.is_set():
                raise InterruptedError
            numbers = sorted(set(array("H", reached.read_bytes())))
            return Run(outcome, time.monotonic() - began, numbers)


def list_tests(programs: list[Any]) -> dict[str, Test]:
    """Returns the tests by program and name. An ignored test passes and reaches no mutant."""
    tests = {}
    for program in programs:
        executable, folder = program["executable"], Path(program["manifest_path"]).parent
        listed = subprocess.check_output([executable, "--list"], text=True)
        for name in re.findall(r"^(\S+): test$", listed, re.MULTILINE):
            tests[f"{program['target']['name']} {name}"] = Test(executable, folder, name)
    return tests
