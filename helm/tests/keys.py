"""Generates the chart's list of settings from the binary's key table, which `serve --help` prints.

Usage: keys.py BINARY rewrites the generated files (`make generate`).
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

from command import help_of
from objects import Doc

CHART = Path(__file__).resolve().parent.parent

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
    "map": {"type": ["object", "string", "null"], "maxLength": 0,
            "propertyNames": {"pattern": "^[^,]+$"},
            "additionalProperties": {"type": ["string", "null"], "pattern": "^[^,]*$"}},
}
PLACEHOLDERS = {"N": "integer", "BYTES": "bytes", "TIME": "time", "FILE": "path", "DIR": "path",
                "on|off": "switch", "ORIGIN,…": "list|off"}


def schema_of(placeholder: str) -> Doc:
    name = PLACEHOLDERS.get(placeholder)
    if name is None and placeholder.endswith("|off"):
        name = PLACEHOLDERS[placeholder.removesuffix("|off")] + "|off"
    if name is None and "|" in placeholder:
        return {"enum": [*placeholder.split("|"), "", None]}
    if name is None and placeholder.endswith(",…"):
        name = "map" if "=" in placeholder else "list"
    options = [{"$ref": f"#/definitions/{each}"} for each in (name or "text").split("|")]
    return options[0] if len(options) == 1 else {"anyOf": options}


def generated(binary: str) -> dict[Path, str]:
    """The expected contents of the generated files."""
    properties: Doc = {}
    replicated, heading, key = [], "", ""
    for line in help_of(binary, "serve").splitlines():
        heading = line if line[:1].isalpha() else heading
        row = re.match(r" {6}--([a-z0-9-]+)[ \[=]+<([^>]+)>", line)
        if row and row[1] != "config":
            key = row[1].replace("-", "_")
            properties[key] = schema_of(row[2])
            if heading.startswith("Cluster"):
                replicated.append(f"- {key}\n")
        if bounds := re.search(r"\[range: (\d+) to (\d+)\]", line):
            # Beside `$ref`, draft 7 ignores other keywords.
            properties[key] = {"allOf": [properties[key]], "minimum": int(bounds[1]), "maximum": int(bounds[2])}
    if not replicated:
        raise ValueError("`serve --help` lists no cluster settings")
    schema = json.loads((CHART / "values.schema.json").read_text())
    schema["definitions"] = {**TYPES, "settings": {
        "description": "Server settings, named as in the configuration file but without a section.",
        "type": ["object", "null"], "additionalProperties": False,
        "properties": dict(sorted(properties.items()))}}
    return {
        CHART / "values.schema.json": json.dumps(schema, indent=2) + "\n",
        CHART / "templates" / "_keys.tpl":
            "{{/* The settings of the whole cluster. `make generate` writes this file. */}}\n"
            '{{- define "roomcast.replicatedSettings" -}}\n' + "".join(sorted(replicated)) + "{{- end -}}\n",
    }


if __name__ == "__main__":
    for path, text in generated(sys.argv[1]).items():
        path.write_text(text)
