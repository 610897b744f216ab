"""Rewrites a Rust file so that each of its mutants has a run-time switch."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

# The reasons for dropping a mutant.
UNVIABLE, UNSWITCHABLE, TEST_ONLY = "unviable", "unswitchable", "test-only"
CONSTANT = {"const_item", "static_item", "const_block", "enum_variant"}


@dataclass
class Switch:
    """The text to insert before and after a range of bytes."""

    start: int
    end: int
    before: str
    after: str


@cache
def parse(source: bytes) -> Node:
    return Parser(Language(tree_sitter_rust.language())).parse(source).root_node


def enclosing(source: bytes, start: int, end: int) -> Iterator[Node]:
    """Yields the named nodes that contain a range, the innermost first."""
    node = parse(source).named_descendant_for_byte_range(start, end)
    while node:
        yield node
        node = node.parent


def text(node: Node | None) -> str:
    return node.text.decode() if node and node.text else ""


def offset(source: bytes, line: int, column: int) -> int:
    *previous, last = source.split(b"\n")[:line]
    return sum(len(it) + 1 for it in previous) + len(last.decode()[: column - 1].encode())


def is_constant(node: Node) -> bool:
    if node.parent and node.parent.child_by_field_name("length") == node:
        return True
    modifiers = (it for it in node.children if it.type == "function_modifiers")
    return node.type in CONSTANT or any("const" in text(it) for it in modifiers)


def make_switch(source: bytes, mutant: Any, number: int) -> Switch | str:
    """Returns the switch for an item of cargo-mutants' list, or the reason for dropping it."""
    start, end = (offset(source, **mutant["span"][it]) for it in ("start", "end"))
    nodes, genre = list(enclosing(source, start, end)), mutant["genre"]
    site = nodes[0]
    if any(map(is_constant, nodes)):
        return UNSWITCHABLE
    conditions = (text(it.child_by_field_name("condition")) for it in nodes)
    if genre != "FnValue" and any(it.startswith("is_planted(") for it in conditions):
        return TEST_ONLY
    is_off = f"crate::mutant::is_off({number})"
    if genre == "MatchArm":
        pattern = site.child_by_field_name("pattern")
        if not pattern:
            return UNSWITCHABLE
        return Switch(*pattern.byte_range, "", f" if /*<{number}*/ {is_off} /*>*/")
    if genre == "StructField":
        site = next(it for it in nodes if it.type == "struct_expression")
    if genre == "BinaryOperator":
        # The new operator may have another precedence, so the switch covers the whole chain.
        while site.parent and site.parent.type == "binary_expression":
            site = site.parent
        if mutant["replacement"] == "||" and any(
            it and it.type == "let_chain" for it in (site, site.parent)
        ):
            return UNVIABLE
    low, high = (start, end) if genre in ("FnValue", "MatchArmGuard") else site.byte_range
    changed = f"{source[low:start].decode()} {mutant['replacement']} {source[end:high].decode()}"
    changed = f"/*<{number}*/ {changed} /*>*/"
    if genre == "FnValue" and mutant["function"]["return_type"].startswith("-> impl Iterator"):
        before = f"/*<{number}*/ crate::mutant::either(if {is_off} /*>*/ {{ (Some({{ "
        return Switch(low, high, before, f" }}), None) }} else {{ (None, Some({changed})) }})")
    return Switch(low, high, f"(if {is_off} {{ ", f" }} else {{ {changed} }})")


def rewrite(source: bytes, switches: list[Switch]) -> bytes:
    insertions = []
    # Switches nest: an outer one opens earlier and closes later.
    for rank, switch in enumerate(sorted(switches, key=lambda it: (it.start, -it.end)), 1):
        insertions += [(switch.start, rank, switch.before), (switch.end, -rank, switch.after)]
    for at, _, inserted in sorted(insertions, reverse=True):
        source = source[:at] + inserted.encode() + source[at:]
    return source


def blame(source: bytes, errors: list[tuple[int, str]]) -> dict[int, str]:
    """Finds the mutants that cause compiler errors, given as offsets and messages."""
    # `make_switch` puts these comments around the text of each mutant.
    changes = list(re.finditer(rb"/\*<(\d+)\*/.*?/\*>\*/", source, re.DOTALL))
    blamed = {
        int(change[1]): UNSWITCHABLE if "incompatible types" in message else UNVIABLE
        for at, message in errors
        for change in changes
        if change.start() <= at < change.end()
    }
    # Any other error is due to the nearest switch, unless its function already has a culprit.
    for at, _ in errors:
        functions = [it for it in enclosing(source, at, at) if it.type == "function_item"]
        low, high = functions[0].byte_range if functions else (0, 0)
        near = {abs(it.start() - at): int(it[1]) for it in changes if low <= it.start() < high}
        if near and blamed.keys().isdisjoint(near.values()):
            blamed[near[min(near)]] = UNSWITCHABLE
    return blamed
