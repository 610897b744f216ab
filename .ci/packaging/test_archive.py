"""Checks the layout of the release archive."""

import platform
import tarfile
import unittest

from support import ROOT, VERSION, bench, binary, run, scratch


class Archive(unittest.TestCase):
    def test_one_folder_holds_the_binaries_the_manual_and_the_completions(self) -> None:
        folder, top = scratch(self), f"roomcast-{VERSION}-linux-{platform.machine()}"
        run(ROOT / ".ci/archive", binary(), bench(), folder)
        with tarfile.open(folder / f"{top}.tar.gz") as archive:
            members = archive.getmembers()
        self.assertEqual({member.name.split("/")[0] for member in members}, {top})
        self.assertEqual({(member.uid, member.gid, member.mtime) for member in members}, {(0, 0, 0)})
        files = {member.name.removeprefix(f"{top}/"): member for member in members if member.isfile()}
        for name, program in (("roomcast", binary()), ("roomcast-bench", bench())):
            self.assertEqual((files[name].mode, files[name].size), (0o755, program.stat().st_size))
        completions = [f"completions/{name}" for name in ("roomcast.bash", "_roomcast", "roomcast.fish")]
        manual = [str(page.relative_to(ROOT)) for page in ROOT.glob("docs/**/*.md")]
        others = ["README.md", "LICENSE", "compose.yaml", "compose/haproxy.cfg", "proto/proto/api.proto"]
        for name in (*others, *completions, *manual):
            self.assertGreater(files[name].size, 0, name)
