"""Executes the examples of the manual. Each part of a page runs in one Bash, in an empty directory."""

import argparse
import contextlib
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from page import ROOT, PageError, Step, parts

HERE = Path(__file__).resolve().parent
# A page exits with this code if the platform cannot run its machines.
EXIT_UNSUPPORTED = 77
PAGES = ("README.md", "docs/**/*.md", "helm/README.md", "client-sdk/README.md", "client-sdk/*/README.md")
# A page that takes longer than this is considered to hang.
PAGE_SECONDS_MAX = 600
EXIT_SECONDS_MAX = 60
TAIL_LINES = 20
# The ports that the examples use. They matter only where network namespaces are unavailable.
PORTS = [first + offset for first in (3000, 4000, 5000) for offset in range(30)] + [3443, 4318, 8000, 11434]


def find_isolation() -> list[str]:
    """Returns a command prefix that gives a program its own loopback network, or an empty list."""
    loopback = ["sh", "-c", 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"', "sh"]
    for user in ([], ["--map-root-user"]):
        prefix = ["unshare", "--net", *user, *loopback]
        with contextlib.suppress(FileNotFoundError):
            if subprocess.run([*prefix, "true"], capture_output=True, check=False).returncode == 0:
                return prefix
    return []


def is_free(port: int) -> bool:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def require_free_ports() -> None:
    """Waits for the nodes of the previous page to exit. Exits if a page could reach a foreign server."""
    deadline = time.monotonic() + EXIT_SECONDS_MAX
    while taken := [port for port in PORTS if not is_free(port)]:
        if time.monotonic() > deadline:
            sys.exit(f"examples: the ports {taken} are in use, and network namespaces are unavailable")
        time.sleep(0.1)


def command(step: Step, file: Path) -> str:
    """Returns the Bash command for a step whose text is in `file`."""
    text, log, name = shlex.quote(str(file)), shlex.quote(f"{file}.log"), shlex.quote(step.argument)
    match step.kind:
        case "run":
            return f"OUTPUT={log}; source {text} > {log} 2>&1"
        case "test":
            return f"source {text} > {log} 2>&1"
        case "background":
            return f"source {text} > {name}.log 2>&1 & echo $! > {name}.pid"
        case "output":
            output = f"{name}.log" if step.argument else '"$OUTPUT"'
            lines = [line.strip() for line in step.text.splitlines() if line.strip()]
            patterns = [".*".join(re.escape(part) for part in line.split("…")) for line in lines]
            return "\n".join(f"eventually grep -qP -- {shlex.quote(each)} {output}" for each in patterns)
        case _:
            redirect = ">>" if step.kind == "append" else ">"
            return f'mkdir -p "$(dirname {name})"; cat {text} {redirect} {name}'


def write_script(found: list[Step], folder: Path) -> Path:
    """Writes the steps and a script that runs them. The script records each step that it starts."""
    lines = ["set -e -o pipefail", f"source {shlex.quote(str(HERE / 'functions.sh'))}"]
    for index, step in enumerate(found):
        file = folder / f"step{index}"
        file.write_text(step.text)
        lines += [f"echo {index} > {shlex.quote(str(folder / 'current'))}", command(step, file)]
    lines.append(f"touch {shlex.quote(str(folder / 'finished'))}")
    script = folder / "script"
    script.write_text("\n".join(lines) + "\n")
    return script


def report(found: list[Step], folder: Path, what: str) -> str:
    """Describes the step that failed, after the ends of the logs."""
    index = int((folder / "current").read_text())
    logs = sorted((folder / "work").rglob("*.log"))
    logs += [folder / f"step{each}.log" for each in range(max(0, index - 2), index + 1)]
    text = ""
    for log in (*logs, folder / "shell.log"):
        if log.is_file() and (lines := log.read_text(errors="replace").splitlines()):
            text += f"--- {log.name}\n" + "\n".join(lines[-TAIL_LINES:]) + "\n"
    return f"{text}--- {found[index].location} {what}:\n{found[index].text}"


def run_part(found: list[Step], binary: Path, isolation: list[str]) -> str | None:
    """Runs the steps and ends all processes that they started. Returns a failure report."""
    if not isolation:
        require_free_ports()
    started = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="manual-", ignore_cleanup_errors=True) as name:
        folder = Path(name)
        for directory in ("work", "bin", "home"):
            (folder / directory).mkdir()
        (folder / "bin/roomcast").symlink_to(binary)
        bench = os.environ.get("BENCH_BIN", binary.with_name("roomcast-bench"))
        (folder / "bin/roomcast-bench").symlink_to(bench)
        (folder / "node_modules").symlink_to(HERE / "node_modules")
        path = [folder / "bin", HERE / "bin", Path(sys.executable).parent, os.environ["PATH"], "/usr/sbin"]
        environment = {
            "PATH": ":".join(map(str, path)),
            "HOME": str(folder / "home"),
            "REPOSITORY": str(ROOT),
            "RUST_EXAMPLES": os.environ.get("RUST_EXAMPLES", str(binary.parent / "examples")),
            "LANG": "C.UTF-8",
            "PYTHONUNBUFFERED": "1",
            "PYTHONDONTWRITEBYTECODE": "1",
        }
        with (folder / "shell.log").open("w") as log:
            shell = subprocess.Popen(
                [*isolation, "bash", write_script(found, folder)],
                cwd=folder / "work",
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        what = "failed"
        try:
            shell.wait(PAGE_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            what = "hangs"
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        if shell.returncode == EXIT_UNSUPPORTED:
            print(f"UNSUPPORTED {found[0].location}: needs root, namespaces and cgroup2", flush=True)
            return None
        if not (folder / "finished").exists():
            return report(found, folder, what)
    print(f"ok {time.monotonic() - started:4.0f} s  up to {found[-1].location}", flush=True)
    return None


def run_pages(pages: list[Path], binary: Path, isolation: list[str], jobs: int = 1) -> list[str]:
    """Runs all parts of the pages. Returns the failure reports."""
    failures: list[str] = []
    runnable: list[list[Step]] = []
    for page in pages:
        try:
            found = parts(page)
        except (PageError, OSError) as error:
            failures.append(f"{error}\n")
            continue
        runnable += filter(None, found)
    with ThreadPoolExecutor(jobs if isolation else 1) as pool:
        failures += filter(None, pool.map(lambda part: run_part(part, binary, isolation), runnable))
    return failures


def manual() -> list[Path]:
    pages = [page for pattern in PAGES for page in sorted(ROOT.glob(pattern))]
    return [page for page in pages if "node_modules" not in page.parts]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the roomcast binary")
    parser.add_argument("--jobs", type=int, default=1, help="how many parts run at a time")
    parser.add_argument("--times", type=int, default=1, help="how often each page runs")
    parser.add_argument("pages", type=Path, nargs="*", help="default: the whole manual")
    options = parser.parse_args()
    pages = [page.resolve() for page in options.pages or manual()]
    binary = options.bin.resolve(strict=True)
    if failures := run_pages(pages * options.times, binary, find_isolation(), options.jobs):
        sys.exit("\n".join(failures) + f"\nexamples: {len(failures)} parts failed")
    print(f"examples: {len(pages)} pages passed")


if __name__ == "__main__":
    main()
