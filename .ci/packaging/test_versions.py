"""Tests the version guard in temporary Git repositories that hold copies of the real files."""

import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

import versions
from support import ROOT, VERSION, attempt, run, scratch

# Neither the user's configuration nor the variables of a Git hook may reach the temporary repositories.
ENVIRONMENT = {"PATH": os.environ["PATH"], "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
SEGMENT = "node/wal/src/segment.rs"
# A file, a text in it and its replacement.
CHANGES = [
    ("node/raft/src/storage/identity.rs", "const VERSION: u32 = ", "const VERSION: u32 = 1"),
    (SEGMENT, "const VERSION: u32 = ", "const VERSION: u32 = 1"),
    (SEGMENT, "to_le_bytes", "to_be_bytes"),
    ("node/raft/src/storage/snapshot.rs", 'b"RCSNAP', 'b"RCSNAQ'),
    ("node/state/src/group/snapshot.rs", 'b"RCGS', 'b"RCGT'),
    ("node/state/src/format/mod.rs", "9 => 12", "9 => 13"),
    ("node/state/src/log/lineage.rs", "ValueWriter", "OtherWriter"),
    ("node/state/src/access/revocations.rs", "ValueReader", "OtherReader"),
    ("node/src/backup/file.rs", "const VERSION: u32 = ", "const VERSION: u32 = 1"),
    ("node/state/src/features.rs", "const FEATURE_LEVEL: u32 = ", "const FEATURE_LEVEL: u32 = 1"),
    ("node/state/src/old_rules.rs", "self.0 < ", "self.0 <= "),
    ("proto/proto/command.proto", " = 1;", " = 999;"),
    ("helm/values.yaml", "IfNotPresent", "Always"),
]


class Guard(unittest.TestCase):
    def setUp(self) -> None:
        self.root = scratch(self)
        for folder in versions.FOLDERS:
            shutil.copytree(ROOT / folder, self.root / folder)
        for path in (*versions.VERSIONS, *versions.ENCODINGS, *versions.NUMBERS):
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, self.root / path)
        (self.root / "CHANGELOG.md").write_text(f"## {VERSION}\n")
        self.git("init")
        self.commit()
        self.git("tag", f"v{VERSION}")

    def git(self, *arguments: str | Path) -> None:
        author = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        run("git", "-C", self.root, *author, *arguments, env=ENVIRONMENT)

    def commit(self) -> None:
        self.git("add", ".")
        self.git("commit", "--allow-empty", "--message", "Change")

    def replace(self, path: str, old: str, new: str) -> None:
        text = (self.root / path).read_text()
        self.assertIn(old, text, path)
        (self.root / path).write_text(text.replace(old, new))

    def set_version(self, version: str) -> None:
        for path in versions.VERSIONS:
            self.replace(path, VERSION, version)

    def guard(self, *arguments: str, strict: str = "") -> subprocess.CompletedProcess[str]:
        script = [sys.executable, "-B", versions.__file__, "--root", str(self.root)]
        return attempt(*script, *arguments, env={**ENVIRONMENT, "STRICT": strict})

    def expect(self, code: int, text: str, *arguments: str, strict: str = "") -> None:
        done = self.guard(*arguments, strict=strict)
        self.assertIn(text, done.stdout + done.stderr)
        self.assertEqual(done.returncode, code)

    def test_each_change_fails_under_the_released_version(self) -> None:
        for path, old, new in CHANGES:
            self.replace(path, old, new)
            self.expect(1, path)
            self.git("checkout", ".")

    def test_the_same_changes_pass_under_a_new_version(self) -> None:
        for change in CHANGES:
            self.replace(*change)
        self.commit()
        self.expect(1, "Raise the version")
        self.set_version("99.0.0")
        self.expect(0, "99.0.0 is not released yet")

    def test_new_and_removed_files_of_the_chart_count(self) -> None:
        (self.root / "helm/templates/new.yaml").write_text("kind: Secret\n")
        (self.root / "helm/templates/pdb.yaml").unlink()
        self.expect(1, "helm/templates/new.yaml")
        self.expect(1, "helm/templates/pdb.yaml")

    def test_comments_tests_and_the_readme_may_change(self) -> None:
        self.replace(SEGMENT, "const VERSION", "// A comment.\nconst VERSION")
        self.replace("node/wal/src/segment_id.rs", "mod tests {", "mod tests {\n    fn new() {}")
        self.replace("proto/proto/command.proto", ";\n", "; // A comment.\n")
        self.replace("node/src/backup/restore.rs", "\nuse ", "\npub use ")
        self.replace("node/state/src/group/snapshot/tests.rs", "#[test]", "#[test]\n#[ignore]")
        self.replace("helm/README.md", "Roomcast", "roomcast")
        self.expect(0, "unchanged")

    def test_an_untagged_release_counts_even_if_the_clone_lacks_it(self) -> None:
        self.set_version("0.1.0")
        self.expect(1, "released as fcde98f")

    def test_a_moved_format_is_not_forgotten(self) -> None:
        self.set_version("99.0.0")
        (self.root / SEGMENT).unlink()
        self.expect(1, "update the lists")

    def test_a_moved_folder_is_not_forgotten(self) -> None:
        self.set_version("99.0.0")
        (self.root / "node/state").rename(self.root / "node/moved")
        self.expect(1, "update the lists")

    def test_the_tag_and_all_files_state_one_version(self) -> None:
        self.expect(0, "unchanged", "--tag", f"v{VERSION}")
        self.expect(1, f"expected: v{VERSION}", "--tag", "v99.0.0")
        self.replace("compose.yaml", VERSION, "99.0.0")
        self.expect(1, "compose.yaml: 99.0.0")

    def test_a_shallow_clone_needs_the_tag(self) -> None:
        self.replace(*CHANGES[0])
        self.commit()
        clone = scratch(self)
        self.git("clone", "--depth", "1", self.root.as_uri(), clone)
        self.root = clone
        self.expect(0, "SKIPPED: this shallow clone")
        self.expect(1, "this shallow clone", strict="1")
        self.git("fetch", "--depth", "1", "--tags")
        self.expect(1, CHANGES[0][0])
