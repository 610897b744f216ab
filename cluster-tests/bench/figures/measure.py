"""Runs the benchmarks with one binary, and saves the data file after each benchmark."""

import argparse
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import machine
from data import ROOT, Data, Failed, Measurement, Result, load
from figure import DISTURBED
from plan import BENCHMARKS, ROOMCAST, Run
from results import FAILOVER, LIMITS

COUNTS = ROOT / "cluster-tests/bench/counts/run.py"
DEADLINE_S = 600
# The same limit as in `bench`.
OTHER_CORES_MAX = 0.3
# Other variables could change a workload or a server.
INHERITED = ["PATH", "HOME", "TMPDIR"]
# The failover is measured by a cluster test, which prints this line for each kill.
KILL = re.compile(r"^kill \d+: node \d+ was the leader: (\d+) ms$", re.MULTILINE)


@dataclass
class Programs:
    binary: Path
    bench: Path
    tests: Path
    nats: Path

    def command(self, program: str) -> list[str | Path]:
        # With cgroup v2, the overload benchmark must be the only process of a delegated cgroup.
        has_scopes = all(map(os.path.exists, ["/sys/fs/cgroup/cgroup.controllers", "/run/systemd/system"]))
        scope = ["systemd-run", "--scope", "-p", "Delegate=yes"] if has_scopes else []
        commands: dict[str, list[str | Path]] = {
            "bench": [self.bench],
            "overload": [*scope, self.bench, "overload"],
            "failover": [self.tests, "failover::the_first_publish", "--ignored", "--nocapture", "--quiet"],
            "counts": [sys.executable, "-B", COUNTS, "--json", self.binary],
        }
        return commands[program]

    def execute(self, run: Run) -> str:
        env = {name: os.environ[name] for name in INHERITED if name in os.environ}
        env |= {"ROOMCAST_BIN": str(self.binary), "NATS_SERVER": str(self.nats), "JSON": "1", **run.variables}
        with subprocess.Popen(
            self.command(run.program), env=env, cwd=self.binary.parent, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                text = process.communicate(timeout=DEADLINE_S)[0]
            except subprocess.TimeoutExpired:
                raise Failed(f"{run.program} did not end within {DEADLINE_S} s") from None
            finally:
                process.terminate()
        if process.returncode:
            print(text, file=sys.stderr)
            raise Failed(f"{run.program} exited with code {process.returncode}")
        return text

    def results_of(self, run: Run) -> list[Measurement]:
        began, others = time.monotonic(), machine.user_seconds_of_others()
        text = self.execute(run)
        other_cores = (machine.user_seconds_of_others() - others) / (time.monotonic() - began)
        results = measurements_in(text, run.program)
        # `bench` notices a disturbance itself.
        if run.program in ("failover", "counts") and other_cores > OTHER_CORES_MAX:
            for result in results:
                result["remarks"].append(DISTURBED)
        return results


def measurements_in(text: str, program: str) -> list[Measurement]:
    results: list[Measurement]
    if program == "failover":
        gaps = map(float, KILL.findall(text))
        results = [Measurement(table=FAILOVER, row=ROOMCAST, figures={"ms": ms}, remarks=[]) for ms in gaps]
    else:
        try:
            results = json.loads(text)
        except ValueError as error:
            raise Failed(f"{program} printed no JSON: {error}") from None
    if not results:
        raise Failed(f"{program} printed no result")
    if any(result["table"] == LIMITS and result["remarks"] for result in results):
        raise Failed("the overload benchmark cannot create its cgroups; it may need root")
    return results


def measure(programs: Programs, benchmark: str) -> Result:
    today, runs = time.strftime("%Y-%m-%d", time.gmtime()), BENCHMARKS[benchmark]
    result = Result(today)
    for number, run in enumerate(runs, 1):
        print(f"figures: {time.strftime('%X')} {benchmark}, step {number} of {len(runs)}", flush=True)
        try:
            result.measurements += programs.results_of(run)
        except Failed as error:
            print(f"figures: {error}; repeating this step once", file=sys.stderr)
            result.repeated_after_error += 1
            result.measurements += programs.results_of(run)
    return result


def executable(text: str) -> Path:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text!r} is not an executable file")
    return Path(text).resolve()


def benchmarks(text: str) -> list[str]:
    if not set(names := text.split(",")) <= set(BENCHMARKS):
        raise argparse.ArgumentTypeError(f"got {text!r}; expected some of {','.join(BENCHMARKS)}")
    return names


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=executable, help="the node, with its symbols")
    parser.add_argument("--build", default="plain release", help="its kind of build (default: %(default)s)")
    parser.add_argument("--bench", type=executable, required=True, help="a release build of `bench`")
    parser.add_argument("--tests", type=executable, required=True, help="the test program `cluster`")
    parser.add_argument("--nats", type=executable, required=True, help="nats-server")
    parser.add_argument("--only", type=benchmarks, help=f"repeat some of {','.join(BENCHMARKS)}")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    open_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    failed = []
    with tempfile.TemporaryDirectory("-figures") as folder:
        # A build during the measurement must not replace the binary.
        binary = Path(shutil.copy(options.binary, Path(folder, "roomcast")))
        programs = Programs(binary, options.bench, options.tests, options.nats)
        setup = machine.describe(binary, options.build, options.nats)
        data = load() if options.only else Data(setup)
        data.require_setup(setup)
        for benchmark in options.only or BENCHMARKS:
            try:
                data.results[benchmark] = measure(programs, benchmark)
            except Failed as error:
                print(f"figures: {benchmark}: {error}", file=sys.stderr)
                failed.append(benchmark)
            else:
                data.save()
    if failed:
        raise Failed(f"some benchmarks failed; repeat them with ONLY={','.join(failed)}")


if __name__ == "__main__":
    try:
        main()
    except (Failed, OSError, subprocess.SubprocessError) as failure:
        sys.exit(f"figures: {failure}")
