"""Checks the GitHub workflows without running them."""

import re
import unittest

from support import ROOT, run, tool

WORKFLOWS = sorted(ROOT.glob(".github/workflows/*.yml"))


class Workflows(unittest.TestCase):
    def test_actionlint_accepts_them(self) -> None:
        # Without the optional linters, the result is the same on every machine.
        run(tool("actionlint"), "-shellcheck=", "-pyflakes=", *WORKFLOWS)

    def test_every_target_that_they_run_exists(self) -> None:
        makefiles = "".join(file.read_text() for file in [ROOT / "Makefile", *ROOT.glob(".ci/make/*.mk")])
        targets = set(re.findall(r"^([a-z][a-z0-9-]*):", makefiles, re.MULTILINE))
        text = "".join(workflow.read_text() for workflow in WORKFLOWS)
        used = {word for line in re.findall(r"run: .*\bmake((?: [a-z-]+)+)", text) for word in line.split()}
        self.assertIn("publish-image", used)
        self.assertEqual(used - targets, set())
