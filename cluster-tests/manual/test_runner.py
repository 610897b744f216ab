"""Checks that the runner fails for every kind of wrong example."""

import tempfile
import unittest
from pathlib import Path

from page import SCRIPTS, parts, sections
from run import find_isolation, manual, run_pages

ISOLATION = find_isolation()


def failure(text):
    with tempfile.TemporaryDirectory() as folder:
        page = Path(folder) / "page.md"
        page.write_text(text)
        return "".join(run_pages([page], Path("/bin/true"), ISOLATION)) or None


class Runner(unittest.TestCase):
    def test_blocks_share_files_and_variables(self):
        self.assertIsNone(failure(
            "<!-- file: a/b.py -->\n```python\nprint(1)\n```\n"
            "<!-- append: a/b.py -->\n```python\nprint('two (2)')\n```\n"
            "1. A list:\n   ```sh\n   x=5\n   python3 a/b.py\n   ```\n"
            "<!-- output -->\n```text\n1\nt… (2)\n```\n"
            "<!-- background: job -->\n```sh\necho $x; sleep 1000\n```\n"
            "<!-- test\nawait_text 5 job.log\n-->\n"
        ))

    def test_parts_share_only_what_they_include(self):
        self.assertIsNone(failure(
            "```sh\ntouch first\n```\n"
            "<!-- reset -->\n```sh\ntest ! -e first\ntouch second\n```\n"
            "<!-- reset -->\n<!-- include: page.md -->\n```sh\ntest -e first\ntest ! -e second\n```\n"
        ))

    def test_only_the_named_section_of_a_script_runs(self):
        with tempfile.NamedTemporaryFile("w") as script:
            print("### good\ntrue\n### bad\nfalse", file=script, flush=True)
            self.assertIsNone(failure(f"<!-- test: {script.name}#good -->\n"))
            self.assertIn("page.md:1 failed", failure(f"<!-- test: {script.name}#bad -->\n"))
            self.assertIn("expected FILE#SECTION", failure(f"<!-- test: {script.name}#other -->\n"))

    def test_the_manual_uses_every_section_of_the_scripts(self):
        used = {step.argument for page in manual() for part in parts(page) for step in part}
        defined = {f"{script.name}#{name}" for script in SCRIPTS.glob("*.sh") for name in sections(script)}
        self.assertEqual(defined - used, set())

    def test_wrong_pages_fail(self):
        impatient = '<!-- test\neventually() { "$@"; }\n-->\n'
        for text, expected in [
            ("```sh\ntrue\n```\n```sh\nfalse\ntrue\n```\n", "page.md:4 failed"),
            ("```sh\nfalse | cat\n```\n", "page.md:1 failed"),
            ("```sh\nexit 0\n```\n", "page.md:1 failed"),
            ("<!-- test\nfails true\n-->\n", "expected to fail"),
            (impatient + "```sh\necho a\n```\n<!-- output -->\n```\nb\na\n```\n", "page.md:8 failed"),
            ("```sh\nnpm install no-such-package\n```\n", "add no-such-package"),
            ("```sh\nnpm install ./roomcast-client-0.0.1.tgz\n```\n", "npm: expected"),
            ("```sh\necho '<p key={true} />' > a.tsx\ntypecheck a.tsx\n```\n", "is not assignable"),
            ("```tsx\n<p />\n```\n", "is not executed"),
            ("```js\nrun()\n```\n", "is not executed"),
            ("<!-- file: a.mjs -->\n```js\nrun()\n```\n", "no command runs a.mjs"),
            ("<!-- source: LICENSE -->\n```rust\nfn main() {}\n```\n", "not an excerpt"),
            ("<!-- skip -->\n```sh\nfalse\n```\n", "needs an argument"),
            ("<!-- skip: reason -->\nText.\n```sh\nfalse\n```\n", "expected a code block"),
            ("<!-- flie: a -->\n", "not a known directive"),
            ("<!-- include: page.md -->\n", "includes itself"),
            ("```sh\ntrue\n", "no closing"),
            ("```sh\ntrue\n```\n<!-- reset -->\n```sh\nfalse\n```\n", "page.md:5 failed"),
            ("<!-- test\ntrue\ntrue\ntrue\n-->\n", "is too long"),
        ]:
            with self.subTest(text):
                self.assertIn(expected, failure(text) or "")
