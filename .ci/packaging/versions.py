"""Fails if a data format or the chart has changed under a released version number.

A node's disk, a backup and a Helm repository all identify their content by the version number. It also
requires that all files state the same version, and that a release's tag matches it.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

# The releases from before the first tag, with their versions.
UNTAGGED = {
    "fcde98fbb3f9a9a3a57050447ecda2278238bd05": "0.1.0",
    "b9a3b6e2fd4ae02bcb871fe7894d2af546a0348c": "0.1.0",
    "4845316d7cebcfde0d914c05b619f9f36f64760f": "0.2.0",
    "6f87ef004f370b0354497921edd962078c44235f": "0.3.0",
    "3aecb68e8fa42567719d53c2faf08e9cf47e37bb": "0.4.0",
}
# Each pattern finds the places in a file that state the version.
VERSIONS = {
    "Cargo.toml": r'^version = "([^"]+)"',
    "client-sdk/Cargo.toml": r'^roomcast-proto = .*version = "([^"]+)"',
    "helm/Chart.yaml": r'^(?:version|appVersion): "?([^"\n]+)',
    "client-sdk/node-backend/package.json": r'^  "version": "([^"]+)"',
    "client-sdk/web/package.json": r'^  "version": "([^"]+)"',
    "compose.yaml": r":-roomcast:([^}]+)}",
}
# Of these files, all code counts, because an encoding can change while its format number stays.
ENCODINGS = {
    "node/raft/src/storage/identity.rs": "the identity file",
    "node/wal/src/segment.rs": "the log segment",
    "node/wal/src/segment_id.rs": "the log segment",
    "node/wal/src/frame.rs": "the log segment",
    "node/wal/src/sync_marker.rs": "the log's sync marker",
    "node/raft/src/storage/snapshot.rs": "the snapshot",
    "node/src/backup/file.rs": "the backup",
}
# Of these files, only the constants that CONSTANT matches count.
NUMBERS = {"node/src/backup/restore.rs": "the backup", "node/platform/src/tls/secret.rs": "the sealed document"}
CONSTANT = re.compile(r"\bconst (\w*(?:VERSION|LEVEL|FORMAT)\w*): \w+ = ([^;]+);")
FOLDERS = {
    "proto/proto/": "the protobuf messages",
    "helm/": "the chart",
    # Each component encodes its part of a snapshot, and its other code decides what a log entry means.
    "node/state/src/": "the state machine",
}
# These Rust files contain only tests.
TEST_FILES = ("/tests.rs", "/costs.rs")
# These paths have no effect on what the chart installs.
NOT_THE_CHART = ("helm/README.md", "helm/check", "helm/e2e", "helm/ci/", "helm/tests/")
# A string, which is kept, or a comment.
STRING_OR_COMMENT = re.compile(r'("(?:\\.|[^"\\\n])*")|//.*')


class Problem(Exception):
    """The check has failed."""


class Unknown(Exception):
    """The checkout lacks the history that the check needs."""


def git(root: Path, *arguments: str) -> str | None:
    """Returns the output of Git, or None if it fails."""
    done = subprocess.run(["git", "-C", root, *arguments], capture_output=True, check=False)
    return done.stdout.decode(errors="replace") if done.returncode == 0 else None


def stated_version(root: Path) -> str:
    """Returns the version that all files state."""
    found = {
        path: re.findall(pattern, (root / path).read_text(), re.MULTILINE)
        for path, pattern in VERSIONS.items()
    }
    versions: set[str] = {version for each in found.values() for version in each}
    if len(versions) != 1 or not all(found.values()):
        lines = [f"  {path}: {', '.join(each) or 'no version'}" for path, each in found.items()]
        raise Problem("\n".join(["these files must state the same version:", *lines]))
    return versions.pop()


def subject(path: str) -> str | None:
    """Returns the format that a file defines."""
    if path.startswith(NOT_THE_CHART) or path.endswith(TEST_FILES):
        return None
    in_folder = next((name for folder, name in FOLDERS.items() if path.startswith(folder)), None)
    return ENCODINGS.get(path) or NUMBERS.get(path) or in_folder


def essence(path: str, text: str) -> str:
    """Removes what cannot change a format: comments, white space and unit tests."""
    if path.startswith("helm/"):
        return text
    code = STRING_OR_COMMENT.sub(lambda match: match[1] or "", text)
    code = re.split(r"^#\[cfg\(test\)\]\nmod tests \{", code, flags=re.MULTILINE)[0]
    return str(sorted(CONSTANT.findall(code))) if path in NUMBERS else " ".join(code.split())


def changes(root: Path, release: str) -> list[str]:
    """Returns a line for each file of the working tree that differs from the release in its essence."""
    changed = git(root, "diff", "--name-only", "--no-renames", "--relative", "-z", release, "--")
    added = git(root, "ls-files", "--others", "--exclude-standard", "-z")
    if changed is None or added is None:
        raise Problem(f"this version was released as {release}, which this clone lacks; raise the version")
    lines = []
    for path in sorted({*changed.split("\0"), *added.split("\0")}):
        if name := subject(path):
            before = git(root, "show", f"{release}:./{path}") or ""
            after = (root / path).read_bytes().decode(errors="replace") if (root / path).exists() else ""
            if essence(path, before) != essence(path, after):
                lines.append(f"  {name}: {path}")
    return lines


def check(root: Path, tag: str | None = None) -> str:
    """Returns a summary if the check passes."""
    version = stated_version(root)
    if tag is not None:
        if tag != f"v{version}":
            raise Problem(f"the tag is {tag}, but the version is {version}; expected: v{version}")
        if f"## {version}" not in (root / "CHANGELOG.md").read_text().splitlines():
            raise Problem(f"CHANGELOG.md has no heading `## {version}`")
    for path in (*ENCODINGS, *NUMBERS):
        if not (root / path).is_file() or essence(path, (root / path).read_text()) in ("", "[]"):
            raise Problem(f"{path} no longer defines a format; update the lists in {Path(__file__).name}")
    for folder in FOLDERS:
        if not (root / folder).is_dir():
            raise Problem(f"{folder} no longer exists; update the lists in {Path(__file__).name}")
    tags = git(root, "tag", "--list", f"v{version}")
    if tags is None:
        raise Unknown("Git cannot read this directory, so the releases are unknown; use a clone")
    releases = [f"refs/tags/{name}" for name in tags.split()]
    releases += [commit for commit, released in UNTAGGED.items() if released == version]
    for release in releases:
        if lines := changes(root, release):
            title = f"{version} was released as {release}. Raise the version, because these have changed:"
            raise Problem("\n".join([title, *lines]))
    if releases:
        return f"{version} is released, and its formats and its chart are unchanged"
    if git(root, "rev-parse", "--is-shallow-repository") != "false\n":
        raise Unknown(f"this shallow clone may lack the tag v{version}; run `git fetch --unshallow --tags`")
    return f"{version} is not released yet"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tag", help="the tag that is being released")
    parser.add_argument("--root", type=Path, default=Path(__file__).resolve().parents[2], help="the checkout")
    options = parser.parse_args()
    try:
        print(f"versions: {check(options.root, options.tag)}")
    except Problem as problem:
        sys.exit(f"versions: {problem}")
    except Unknown as reason:
        if os.environ.get("STRICT"):
            sys.exit(f"versions: {reason}")
        print(f"SKIPPED: {reason} (versions)")


if __name__ == "__main__":
    main()
