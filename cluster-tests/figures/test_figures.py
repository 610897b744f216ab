"""Tests the rules that decide which figures reach the pages."""

import unittest
from dataclasses import replace
from unittest.mock import Mock, patch

from data import Data, Failed, Setup
from headlines import span
from markdown import replace_between
from measure import measure
from output import Figure, figure_of, results_in, rounded

TITLE = "10 rooms of 10 sockets"


def output(value: float, doubt: str = "") -> str:
    return (
        f"run 1 of 1\n  {TITLE}, a: p50 ms 99\nsee /some/path\n\n{TITLE}\n\n"
        f"| server | p50 ms | in doubt |\n| --- | --- | --- |\n| a | {value} | {doubt} |\n| b | 7 |  |\n"
    )


class Figures(unittest.TestCase):
    def test_one_disturbed_run_marks_only_its_server(self) -> None:
        lines = results_in(output(30) + output(1.5, "disturbed 1/1") + output(2))
        self.assertEqual(figure_of(lines, TITLE, "a", "p50 ms").with_range(), "2† (1.5–30)")
        self.assertEqual(figure_of(lines, TITLE, "b", "p50 ms").with_range(), "7")

    def test_diagnostics_are_not_stored(self) -> None:
        self.assertNotIn("path", "".join(results_in(output(1))))

    def test_a_missing_server_is_an_error(self) -> None:
        with self.assertRaisesRegex(Failed, "'c'"):
            figure_of(results_in(output(1)), TITLE, "c", "p50 ms")

    def test_rounding_keeps_the_magnitude(self) -> None:
        shown = list(map(rounded, [0, 0.444, 10, 999.9, 633169]))
        self.assertEqual(shown, ["0", "0.44", "10", "1,000", "633,000"])

    def test_a_headline_has_both_extremes_and_every_mark(self) -> None:
        self.assertEqual(span([Figure([38800], ""), Figure([5], "†"), Figure([0.884], "")]), "0.88–39,000†")

    def test_results_of_two_binaries_are_not_mixed(self) -> None:
        data = Data(Setup("1.0.0", "plain release", "aa", 2, "a CPU", "none"))
        data.require_setup(replace(data.setup))
        with self.assertRaisesRegex(Failed, "sha256"):
            data.require_setup(replace(data.setup, sha256="bb"))

    def test_a_failed_run_is_repeated_once_and_recorded(self) -> None:
        programs = Mock(results_of=Mock(side_effect=[Failed(), ["line"], Failed(), Failed()]))
        with patch("builtins.print"):
            result = measure(programs, "counts")
            self.assertEqual((result.repeated_after_error, result.output), (1, ["line"]))
            self.assertRaises(Failed, measure, programs, "counts")

    def test_only_the_named_part_of_a_page_changes(self) -> None:
        page = "a\n## B\nold\n## C\nc\n## D\n"
        self.assertEqual(replace_between(page, "## B", "## ", "new"), "a\n## B\n\nnew\n\n## C\nc\n## D\n")
        self.assertRaises(Failed, replace_between, page, "## D", "## ", "new")
