"""Builds the documentation site from the repository's Markdown: build.py OUTPUT.

The pages are copied to a temporary folder, which has the repository's layout, and Sphinx builds that folder.
The navigation comes from the tables of docs/README.md. A source file or folder that a page links to becomes a
page too. A broken link or anchor, or a page of the manual that docs/README.md omits, fails the build.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
HOME = ROOT / "README.md"
INDEX = ROOT / "docs/README.md"
# A page with this title only forwards the links that a release prints.

IMAGES = {".png", ".svg"}
# The front matter of a page that is in neither the navigation nor the search index.
UNLISTED = "---\norphan: true\nnosearch: true\n---\n\n"

# One pattern finds all four, so that a comment or link inside code, or code inside a comment, is not matched.
SYNTAX = re.compile(
    r"(?P<fence>^ *(?P<ticks>`{3,})[^`\n]*\n.*?^ *(?P=ticks) *$)"
    r"|(?P<comment><!--.*?-->)"
    r"|(?P<code>`[^`\n]+`)"
    r"|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)",
    re.MULTILINE | re.DOTALL,
)
ROW = re.compile(r"^\| \[([^]]+)\]\(([^)#]+)\)", re.MULTILINE)


def convert(text: str, relink: Callable[[str], str]) -> str:
    """Removes a page's comments and passes its relative links through `relink`. Line numbers are preserved."""

    def replace(found: re.Match[str]) -> str:
        if found["comment"]:
            return "\n" * found[0].count("\n")
        if found["path"]:
            return f"]({relink(found['path'])}{found['anchor'] or ''})"
        return found[0]

    return SYNTAX.sub(replace, text)


def staged(path: Path) -> Path:
    """The location of a file or folder of the repository in Sphinx's input."""
    relative = path.relative_to(ROOT)
    if path == HOME:
        return Path("index.md")
    # Some web servers do not serve names that start with a dot.
    visible = Path(*(part.lstrip(".") for part in relative.parts))
    if path.suffix in IMAGES | {".md"}:
        return visible
    return Path("source", f"{visible}.md")


def sections() -> dict[str, dict[Path, str]]:
    """The navigation: the headings of docs/README.md, each with its pages and their titles."""
    parts = (part.partition("\n") for part in INDEX.read_text("utf-8").split("\n## ")[1:])
    return {
        heading: {(INDEX.parent / link).resolve(): title for title, link in ROW.findall(body)}
        for heading, _, body in parts
    }


def toctree(caption: str, pages: dict[Path, str]) -> str:
    options = ":hidden:\n" + (f":caption: {caption}\n" if caption else "")
    entries = "".join(f"{title} <{staged(page)}>\n" for page, title in pages.items() if page != HOME)
    return f"\n```{{toctree}}\n{options}\n{entries}```\n"


def source_files(folder: Path, prefix: str = "") -> list[str]:
    """The files below a folder, without hidden, installed and built ones."""
    names: list[str] = []
    for path in folder.iterdir():
        is_built = path.name in ("node_modules", "target", "dist", "__pycache__")
        if not is_built and not path.name.startswith("."):
            names += source_files(path, f"{prefix}{path.name}/") if path.is_dir() else [prefix + path.name]
    return names


def source_page(path: Path) -> str:
    """A page that shows a source file, or that lists the files of a folder."""
    title = f"# `{path.relative_to(ROOT)}`\n\n"
    if path.is_dir():
        # The links are relative to the folder's parent, like those of a page next to the folder.
        names = sorted(source_files(path))
        return title + "".join(f"- [`{name}`]({path.name}/{name})\n" for name in names)
    language = {"": "text", ".txt": "text", ".mjs": "js"}.get(path.suffix, path.suffix[1:])
    ticks = "`" * 8
    return f"{title}{ticks}{language}\n{path.read_text('utf-8').rstrip()}\n{ticks}\n"


def stage(folder: Path) -> list[str]:
    """Copies the manual and everything that it links to into `folder`. Returns the problems that it found."""
    navigation = {"": {INDEX: "All pages"}, **sections()}
    listed = {HOME}.union(*navigation.values())
    manual = sorted(INDEX.parent.rglob("*.md"))
    problems = [
        f"{page.relative_to(ROOT)} is missing from docs/README.md"
        for page in manual
        if page not in listed
    ]
    pending = [HOME, *manual]

    def copy(path: Path) -> None:
        def relink(link: str) -> str:
            target = (path.parent / link).resolve()
            if not (target.is_relative_to(ROOT) and target.exists()):
                problems.append(f"{path.relative_to(ROOT)} links to {link}, which does not exist")
                return link
            pending.append(target)
            return os.path.relpath(staged(target), staged(path).parent)

        if path.suffix in IMAGES:
            shutil.copyfile(path, folder / staged(path))
            return
        text = convert(path.read_text("utf-8") if path.suffix == ".md" else source_page(path), relink)
        if path == HOME:
            text += "".join(toctree(caption, pages) for caption, pages in navigation.items())
        (folder / staged(path)).write_text(text if path in listed else UNLISTED + text, "utf-8")

    while pending:
        path = pending.pop()
        if not (folder / staged(path)).exists():
            (folder / staged(path)).parent.mkdir(parents=True, exist_ok=True)
            copy(path)
    return problems


def main(output: Path) -> int:
    with tempfile.TemporaryDirectory() as temporary:
        pages, site, cache = (Path(temporary, name) for name in ("pages", "site", "cache"))
        if problems := stage(pages):
            print(*problems, sep="\n", file=sys.stderr)
            return 1
        sphinx = [sys.executable, "-B", "-m", "sphinx", "--quiet", "--fail-on-warning"]
        if subprocess.call([*sphinx, "--conf-dir", HERE, "--doctree-dir", cache, pages, site]):
            return 1
        # Only an earlier site is deleted, never a folder that was named by mistake.
        if (output / "searchindex.js").exists():
            shutil.rmtree(output)
        shutil.copytree(site, output, dirs_exist_ok=True)
    print(f"The site is in {output}. Open {output / 'index.html'} in a browser.")
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: build.py OUTPUT")
    sys.exit(main(Path(sys.argv[1])))
