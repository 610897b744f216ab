"""Runs the named test modules and reports each skipped test. With STRICT=1, a skipped test is a failure."""

import os
import sys
import unittest


def main() -> None:
    result = unittest.TestResult()
    unittest.defaultTestLoader.loadTestsFromNames(sys.argv[1:]).run(result)
    for test, trace in result.errors + result.failures:
        print(f"packaging: FAILED {test.id()}\n{trace}")
    missing = [test for test, reason in result.skipped if not reason.startswith("UNSUPPORTED: ")]
    for test, reason in result.skipped:
        print(f"{'SKIPPED: ' if test in missing else ''}{reason} ({test.id()})")
    if not result.wasSuccessful():
        sys.exit(1)
    if result.skipped and os.environ.get("STRICT"):
        sys.exit("packaging: STRICT is set, so no test may be skipped")
    print(f"packaging: {result.testsRun - len(result.skipped)} tests passed, {len(result.skipped)} skipped")


if __name__ == "__main__":
    main()
