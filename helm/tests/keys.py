"""Generates the chart's list of settings from the binary's key table, which `serve --help` prints.

Usage: keys.py BINARY rewrites the generated part of values.schema.json (`make generate`).
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

from command import help_of
from objects import Doc

CHART = Path(__file__).resolve().parent.parent
SCHEMA = CHART / "values.schema.json"

# Every type allows null and "", which remove a setting. YAML reads a bare `off` as false. The patterns
# only tell the types apart; `roomcast config check` validates the units and ranges of texts.
TYPES: Doc = {
    "text": {"type": ["string", "null"]},
    "path": {"type": ["string", "null"], "pattern": "^(/.*)?$"},
    "integer": {"type": ["integer", "string", "null"], "minimum": 0, "pattern": "^[0-9]*$"},
    "bytes": {"type": ["integer", "string", "null"], "minimum": 0, "pattern": "^([0-9]+([.][0-9]+)? ?[A-Za-z]*)?$"},
    "time": {"type": ["string", "null"], "pattern": "^([0-9]+([.][0-9]+)? ?[a-z]+)?$"},
    "switch": {"enum": [True, False, "on", "off", "", None]},
    "off": {"enum": [False, "off"]},
    "list": {"type": ["array", "string", "null"], "items": {"type": "string", "pattern": "^[^,]+$"}},
}
PLACEHOLDERS = {"N": "integer", "BYTES": "bytes", "TIME": "time", "FILE": "path", "DIR": "path",
                "on|off": "switch"}


def schema_of(placeholder: str) -> Doc:
    name = PLACEHOLDERS.get(placeholder)
    if name is None and placeholder.endswith("|off"):
        name = PLACEHOLDERS[placeholder.removesuffix("|off")] + "|off"
    if name is None and "|" in placeholder:
        return {"enum": [*placeholder.split("|"), "", None]}
    if name is None and placeholder.endswith(",…"):
        name = "list"
    options = [{"$ref": f"#/definitions/{each}"} for each in (name or "text").split("|")]
    return options[0] if len(options) == 1 else {"anyOf": options}


def moved_settings() -> list[str]:
    """The settings that are keys of the document. The templates reject them, and name their new place."""
    return re.findall(r"(?m)^(?:- |settings\.)(\w+)", (CHART / "templates" / "_moved.tpl").read_text())


def generated(binary: str) -> str:
    """The expected contents of the schema."""
    properties: Doc = {}
    key = ""
    for line in help_of(binary, "serve").splitlines():
        row = re.match(r" {6}--([a-z0-9-]+)[ \[=]+<([^>]+)>", line)
        if row and row[1] != "config":
            key = row[1].replace("-", "_")
            properties[key] = schema_of(row[2])
        if bounds := re.search(r"\[range: (\d+) to (\d+)\]", line):
            # Beside `$ref`, draft 7 ignores other keywords.
            properties[key] = {"allOf": [properties[key]], "minimum": int(bounds[1]), "maximum": int(bounds[2])}
    if not properties:
        raise ValueError("`serve --help` lists no settings")
    schema = json.loads(SCHEMA.read_text())
    schema["definitions"] = {**TYPES, "settings": {
        "description": "Local settings of the nodes, named as in the configuration file but without a section.",
        "type": ["object", "null"], "additionalProperties": False,
        "patternProperties": {f"^({'|'.join(sorted(moved_settings()))})$": {}},
        "properties": dict(sorted(properties.items()))}}
    return json.dumps(schema, indent=2) + "\n"


if __name__ == "__main__":
    SCHEMA.write_text(generated(sys.argv[1]))
