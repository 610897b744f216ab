"""Tests a random sample of mutants (docs/internals/testing.md). Run it in the repository's root."""

import argparse
import json
import re
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from hashlib import sha256
from pathlib import Path
from threading import Lock
from typing import Any

from compiling import build, list_mutants, read_tree
from programs import STOP, Test, list_tests

# Many candidates do not compile.
CANDIDATES_PER_MUTANT = 1.75
BASELINE_SECONDS_MAX = 600


class Results:
    """Tables that are stored as a journal with one line per change."""

    def __init__(self, path: Path) -> None:
        self.path, self.lock = path, Lock()
        self.candidates: dict[int, str] = {}
        self.dropped: dict[int, str] = {}
        self.caught: dict[int, str] = {}
        # For each test: its run without a mutant, and the mutants with which it passed.
        self.baseline: dict[str, Any] = {}
        self.passed: dict[str, bool] = {}
        path.touch()
        for table, key, value in map(json.loads, path.read_text().splitlines()):
            getattr(self, table)[key] = value

    def set(self, table: str, key: int | str, value: object) -> None:
        with self.lock, self.path.open("a") as file:
            if getattr(self, table).get(key) != value:
                getattr(self, table)[key] = value
                file.write(json.dumps([table, key, value]) + "\n")

    def forget(self, test: str) -> None:
        for number in self.reached(test):
            self.set("passed", f"{test} {number}", None)
        self.set("baseline", test, None)

    def reached(self, test: str) -> list[int]:
        return list(self.baseline[test]["reached"]) if self.baseline.get(test) else []

    def is_pending(self, test: str, number: int) -> bool:
        return number not in self.caught and not self.passed.get(f"{test} {number}")


def measure(results: Results, name: str, test: Test) -> None:
    for _ in range(2):
        run = test.run(None, BASELINE_SECONDS_MAX)
        if run.outcome == "passed":
            results.set("baseline", name, vars(run))
            return
        print(f"{name} {run.outcome} without a mutant", flush=True)


def try_mutant(results: Results, name: str, test: Test, number: int) -> None:
    timeout = 10 + 5 * results.baseline[name]["seconds"]
    for _ in range(2):
        if not results.is_pending(name, number):
            return
        outcome = test.run(number, timeout).outcome
        if outcome == "passed":
            results.set("passed", f"{name} {number}", True)
            return
    # On an overloaded machine the test also fails without the mutant, which then stays pending.
    if test.run(None, timeout).outcome == "passed":
        results.set("caught", number, f"{name} {outcome}")


def run_all(results: Results, jobs: list[Callable[[], None]], threads: int) -> None:
    pool, printed = ThreadPoolExecutor(threads), 0.0
    try:
        for count, future in enumerate([pool.submit(it) for it in jobs], 1):
            future.result()
            if time.monotonic() > printed + 30:
                printed = time.monotonic()
                print(f"{count} of {len(jobs)} runs; {len(results.caught)} caught", flush=True)
    except BaseException:
        STOP.set()
        raise
    finally:
        pool.shutdown(cancel_futures=True)


def run_tests(results: Results, tests: dict[str, Test], sample: list[int], threads: int) -> None:
    new = [it for it in tests if not results.baseline.get(it)]
    print(f"running {len(new)} tests without a mutant", flush=True)
    run_all(results, [partial(measure, results, it, tests[it]) for it in new], threads)
    usable = sorted(filter(results.reached, tests), key=lambda it: results.baseline[it]["seconds"])
    jobs: list[Callable[[], None]] = [
        partial(try_mutant, results, name, tests[name], number)
        for name in usable
        for number in results.reached(name)
        if number in sample and results.is_pending(name, number)
    ]
    print("running the tests with mutants", flush=True)
    run_all(results, jobs, threads)


def report(results: Results, tests: dict[str, Test], mutants: dict[int, Any], count: int) -> None:
    rows = []
    for number, mutant in mutants.items():
        if not count:
            break
        count -= number not in results.dropped
        reaching = [it for it in tests if number in results.reached(it)]
        passed = sum(not results.is_pending(it, number) for it in reaching)
        if number in results.dropped:
            verdict, detail = results.dropped[number], ""
        elif number in results.caught:
            verdict, detail = "caught", f" [{results.caught[number]}]"
        elif reaching:
            verdict = "survived" if passed == len(reaching) else "pending"
            detail = f" [{passed} of {len(reaching)} tests passed]"
        else:
            verdict, detail = "unreached", ""
        rows.append((verdict, mutant["name"] + detail, number))
    for verdict, line, number in sorted(rows):
        print(f"{verdict:12} {number:4} {line}")
    print(", ".join(f"{n} {it}" for it, n in sorted(Counter(row[0] for row in rows).items())))
    if unused := [it for it in tests if not results.baseline.get(it)]:
        print(f"incomplete: {len(unused)} tests have not passed without a mutant:", unused[:5])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("work", type=Path, help="the directory for the build and the results")
    parser.add_argument("--seed", type=int, default=1, help="selects the sample")
    parser.add_argument("--count", type=int, default=240, help="the size of the sample")
    parser.add_argument("--jobs", type=int, default=6, help="how many tests run at a time")
    parser.add_argument("--only", default="", help="a regular expression for the tests to run")
    parser.add_argument("--again", action="store_true", help="repeat these tests for survivors")
    parser.add_argument("--package", action="append", default=[], help="adds a package's tests")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    work, files = args.work.resolve(), read_tree()
    work.mkdir(parents=True, exist_ok=True)
    results = Results(work / f"results-{args.seed}-{args.count}.jsonl")
    listed = list_mutants(work, files)
    if not results.candidates:
        shuffled = sorted(listed, key=lambda it: sha256(f"{args.seed} {it}".encode()).digest())
        for number, key in enumerate(shuffled[: int(args.count * CANDIDATES_PER_MUTANT)]):
            results.set("candidates", number, key)
    mutants = {number: listed[key] for number, key in results.candidates.items() if key in listed}
    print(f"{len(mutants)} of {len(listed)} mutants are candidates", flush=True)
    dropped = dict(results.dropped)
    tests = list_tests(build(work, files, mutants, dropped, args.package))
    for number, reason in dropped.items():
        results.set("dropped", number, reason)
    selected = {name: test for name, test in tests.items() if re.search(args.only, name)}
    for name in selected if args.again else []:
        results.forget(name)
    sample = [it for it in mutants if it not in dropped][: args.count]
    try:
        run_tests(results, selected, sample, args.jobs)
    except KeyboardInterrupt:
        sys.exit("interrupted; the next run continues")
    finally:
        report(results, tests, mutants, args.count)


if __name__ == "__main__":
    main()
