"""Lists the mutants, and builds test programs from a copy of the tree that contains them."""

import json
import os
import subprocess
import sys
from collections import Counter, defaultdict
from hashlib import sha256
from pathlib import Path
from typing import Any

from schemata import Switch, blame, make_switch, rewrite

PACKAGES = {
    "roomcast-state": "node/state/src",
    "roomcast-wal": "node/wal/src",
    "roomcast-raft": "node/raft/src",
}
MUTATED = [
    "node/state/src/**",
    "node/wal/src/**",
    "node/raft/src/{storage,rules,safety}/**",
    "node/raft/src/{catch_up,identify/other_cluster,identify/search,repair/small_files}.rs",
]
# The tests of the state are CPU-bound.
SETTINGS = ["profile.dev.package.roomcast-state.opt-level=2", "build.incremental=false"]


def read_tree() -> dict[str, bytes]:
    names = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], text=True)
    return {it: Path(it).read_bytes() for it in sorted(names.split("\0")) if Path(it).is_file()}


def write_tree(tree: Path, files: dict[str, bytes]) -> None:
    """Writes only the files that differ, so that Cargo does not compile the others again."""
    for stale in {it for it in tree.rglob("*") if it.is_file()} - {tree / it for it in files}:
        stale.unlink()
    for name, content in files.items():
        path = tree / name
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            path.chmod(os.stat(name).st_mode)


def list_mutants(work: Path, files: dict[str, bytes]) -> dict[str, Any]:
    """Returns all mutants. Their keys have no line numbers, so that they outlast most edits."""
    sources = [it for name, it in files.items() if name.startswith(tuple(PACKAGES.values()))]
    cached = work / f"list-{sha256(repr((MUTATED, sources)).encode()).hexdigest()[:16]}.json"
    if not cached.exists():
        command = ["cargo", "mutants", "--list", "--json"]
        command += [f"--package={it}" for it in PACKAGES] + [f"--file={it}" for it in MUTATED]
        cached.write_bytes(subprocess.check_output(command))
    mutants, seen = {}, Counter[str]()
    for mutant in json.loads(cached.read_bytes()):
        change = f"{mutant['file']}: {mutant['name'].split(': ', 1)[1]}"
        seen[change] += 1
        mutants[f"{change} #{seen[change]}"] = mutant
    return mutants


def mutate(
    files: dict[str, bytes], mutants: dict[int, Any], dropped: dict[int, str]
) -> dict[str, bytes]:
    """Returns the files with their switches. Adds the mutants that get none to `dropped`."""
    switches = defaultdict(list)
    for number, mutant in mutants.items():
        switch = dropped.get(number) or make_switch(files[mutant["file"]], mutant, number)
        if isinstance(switch, Switch):
            switches[mutant["file"]].append(switch)
        else:
            dropped[number] = switch
    mutated = {name: rewrite(content, switches[name]) for name, content in files.items()}
    for folder in PACKAGES.values():
        mutated[f"{folder}/lib.rs"] += Path(__file__).with_name("switch.rs.in").read_bytes()
    return mutated


def find_culprits(files: dict[str, bytes], errors: list[Any]) -> dict[int, str]:
    by_file = defaultdict(list)
    for error in errors:
        for span in (it for it in error["spans"] if it["is_primary"]):
            while span["expansion"] and span["file_name"] not in files:
                span = span["expansion"]["span"]
            by_file[span["file_name"]].append((span["byte_start"], error["message"]))
    culprits: dict[int, str] = {}
    for name in by_file.keys() & files.keys():
        culprits |= blame(files[name], by_file[name])
    return culprits


def build(
    work: Path,
    files: dict[str, bytes],
    mutants: dict[int, Any],
    dropped: dict[int, str],
    packages: list[str],
) -> list[Any]:
    """Returns Cargo's messages about the test programs. Adds to `dropped` until they compile."""
    # A failing build stops as early as `cargo check`, and needs no second set of dependencies.
    command = ["cargo", "build", "--tests", "--keep-going", "--message-format=json"]
    command += [f"--target-dir={work}", *(f"--config={it}" for it in SETTINGS)]
    command += [f"--package={it}" for it in [*PACKAGES, *packages]]
    while True:
        mutated = mutate(files, mutants, dropped)
        write_tree(work / "tree", mutated)
        print(f"building with {len(mutants.keys() - dropped.keys())} mutants", flush=True)
        done = subprocess.run(command, cwd=work / "tree", stdout=subprocess.PIPE, check=False)
        lines = [json.loads(it) for it in done.stdout.splitlines()]
        if done.returncode == 0:
            return [it for it in lines if it.get("executable") and it["profile"]["test"]]
        errors = [it["message"] for it in lines if it.get("message", {}).get("level") == "error"]
        rendered = "".join(it["rendered"] for it in errors)
        with (work / "errors.log").open("a") as log:
            log.write(rendered)
        culprits = find_culprits(mutated, errors)
        if not culprits:
            sys.exit(f"{rendered}the build fails, and no mutant explains the failure")
        dropped |= culprits
