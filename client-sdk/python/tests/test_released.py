"""Every export of 0.3.0 (6f87ef0) exists, and accepts the calls that it accepted then.

`released.txt` lists the exports and their public members. `=` marks an optional parameter.
"""

import inspect
import pkgutil
from pathlib import Path

import pytest


@pytest.mark.parametrize("line", Path(__file__).with_name("released.txt").read_text().splitlines())
def test_a_released_export_accepts_its_calls(line: str) -> None:
    path, is_function, parameters = line.removesuffix(")").partition("(")
    export = pkgutil.resolve_name(path)
    if not is_function:
        return
    signature, words = inspect.signature(export), parameters.split()
    star = next((index for index, word in enumerate(words) if word.startswith("*")), len(words))
    positional = [word.rstrip("=") for word in words[:star]]
    keywords = {word.rstrip("="): None for word in words[star + 1 :]}
    further = [None] if "*args" in words else []
    bound = signature.bind(*positional, *further, **keywords).arguments
    assert [bound[name] for name in positional] == positional
    required = [word for word in words[:star] if word.isidentifier()]
    signature.bind(*required, **{word: None for word in words[star:] if word.isidentifier()})
