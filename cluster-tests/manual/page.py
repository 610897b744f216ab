"""Reads the examples of a manual page. README.md in this folder describes the directives."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# A block in one of these languages must be executed, or state why it is not.
PROGRAMS = {"sh", "bash", "shell", "js", "javascript", "jsx", "ts", "tsx", "typescript", "python", "rust"}
PROGRAM_SUFFIXES = {".js", ".mjs", ".jsx", ".ts", ".tsx", ".py", ".sh"}
# These directives apply to the code block that follows them.
BLOCK_DIRECTIVES = {"file", "append", "background", "output", "source", "skip"}

DIRECTIVE = re.compile(r"<!-- ([a-z]+)(?:: (.+?))? -->")
HIDDEN_START, HIDDEN_END, FENCE = "<!-- test", "-->", "```"
# Longer hidden blocks make a page's source hard to read. They belong in SCRIPTS.
HIDDEN_LINES_MAX = 2
SCRIPTS = Path(__file__).resolve().parent / "scripts"
SECTION = re.compile(r"^### (\S+)\n", re.MULTILINE)


class PageError(Exception):
    """A page uses the directives incorrectly."""


@dataclass(frozen=True)
class Step:
    """One thing to do: `kind` is run, test, background, output, file or append."""

    kind: str
    argument: str
    text: str
    location: str


def parts(page: Path, parents: tuple[Path, ...] = ()) -> list[list[Step]]:
    """Returns the steps of each independent part of `page`, with those of the pages that it includes."""
    if page in parents[1:]:
        raise PageError(f"{page}: the page includes itself")
    finished: list[list[Step]] = []
    found: list[Step] = []
    pending: tuple[str, str] | None = None
    lines = enumerate(page.read_text().splitlines(), 1)
    for number, line in lines:
        location = f"{page.relative_to(ROOT) if page.is_relative_to(ROOT) else page}:{number}"
        stripped, indent = line.strip(), len(line) - len(line.lstrip())
        if stripped.startswith(FENCE):
            text = _until(lines, FENCE, indent, location)
            found += _block(stripped.removeprefix(FENCE), pending, text, location)
            pending = None
        elif pending and stripped:
            raise PageError(f"{location}: expected a code block after the directive `{pending[0]}`")
        elif stripped == HIDDEN_START:
            text = _until(lines, HIDDEN_END, indent, location)
            if text.count("\n") > HIDDEN_LINES_MAX:
                raise PageError(f"{location}: the hidden block is too long; move it to {SCRIPTS}")
            found.append(Step("test", "", text, location))
        elif directive := DIRECTIVE.fullmatch(stripped):
            name, argument = directive[1], directive[2] or ""
            if name == "include":
                found += parts((page.parent / argument).resolve(), (*parents, page))[0]
            elif name == "test":
                found.append(Step("test", argument, _section(argument, location), location))
            elif name == "reset":
                # An included page contributes only its first part, which its later parts may include.
                if parents:
                    break
                finished.append(found)
                found = []
            elif name not in BLOCK_DIRECTIVES:
                raise PageError(f"{location}: `{name}` is not a known directive")
            elif not argument and name != "output":
                raise PageError(f"{location}: the directive `{name}` needs an argument")
            else:
                pending = (name, argument)
    finished.append(found)
    if not parents:
        for part in finished:
            _check_programs_are_used(part)
    return finished


def sections(script: Path) -> dict[str, str]:
    """Returns the text of each section of a hidden script, by name."""
    _, *pieces = SECTION.split(script.read_text())
    found = dict(zip(pieces[::2], pieces[1::2], strict=True))
    if len(found) * 2 != len(pieces):
        raise PageError(f"{script}: two sections have the same name")
    return found


def _section(reference: str, location: str) -> str:
    file, _, name = reference.partition("#")
    script = SCRIPTS / file
    if not script.is_file() or (text := sections(script).get(name)) is None:
        raise PageError(f"{location}: expected FILE#SECTION of a script in {SCRIPTS}, found `{reference}`")
    return text


def _until(lines: Iterator[tuple[int, str]], end: str, indent: int, location: str) -> str:
    text = ""
    for _, line in lines:
        if line.strip() == end:
            return text
        text += line[indent:] + "\n"
    raise PageError(f"{location}: the block has no closing {end}")


def _block(language: str, directive: tuple[str, str] | None, text: str, location: str) -> list[Step]:
    match directive:
        case None if language == "sh":
            return [Step("run", "", text, location)]
        case None if language.split(",")[0] in PROGRAMS:
            raise PageError(f"{location}: the {language} block is not executed; add a directive")
        case ("source", path):
            if _without_indentation(text) not in _without_indentation((ROOT / path).read_text()):
                raise PageError(f"{location}: the block is not an excerpt of {path}")
        case (kind, argument) if kind != "skip":
            return [Step(kind, argument, text, location)]
    return []


def _without_indentation(text: str) -> str:
    return "\n".join(line.strip() for line in text.strip().splitlines())


def _check_programs_are_used(found: list[Step]) -> None:
    """A saved program that no other step mentions would never run."""
    for step in found:
        name = Path(step.argument)
        if step.kind in ("file", "append") and name.suffix in PROGRAM_SUFFIXES:
            uses = re.compile(rf"{re.escape(name.name)}|(import|from) {re.escape(name.stem)}\b")
            if not any(uses.search(other.text) for other in found if other.argument != step.argument):
                raise PageError(f"{step.location}: no command runs {step.argument}")
