"""Sphinx's settings for the documentation site. build.py prepares the pages."""

from typing import Any

project = "Roomcast"
extensions = ["myst_parser"]

myst_heading_anchors = 6
myst_enable_extensions = ["strikethrough", "alert"]
# Smart quotes would turn the two hyphens of a flag into a dash.
smartquotes = False
highlight_language = "text"
# An excerpt with an ellipsis is not valid in its language, and Pygments does not know every language.
suppress_warnings = ["misc.highlighting_failure", "myst.strikethrough"]

html_theme = "furo"
html_title = "Roomcast"
html_theme_options: dict[str, object] = {"top_of_page_buttons": []}
html_copy_source = False
html_show_copyright = False
html_use_index = False


def prefer_github_anchors(_app: Any, page: Any, _name: str) -> None:
    """Makes GitHub's anchor the first ID of each section, which is the ID that its permalink shows."""
    for section in page.findall(lambda node: node.tagname == "section" and "slug" in node):
        section["ids"].sort(key=section["slug"].__ne__)


def setup(app: Any) -> None:
    app.connect("doctree-resolved", prefer_github_anchors)
