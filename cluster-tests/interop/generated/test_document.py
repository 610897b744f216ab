"""Tests the OpenAPI document that a node serves: with generated clients, a real stream and real webhooks."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any

from deployment import DEADLINE_S, WEBHOOK_RESPONSES, Client, Deployment, deploy
from jsonschema import Draft202012Validator

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# OpenAPI Generator warns about every document of version 3.1, and every boolean `additionalProperties`.
UNAVOIDABLE = re.compile("OpenAPI 3.1 support is still in beta|Failed to get the schema name: null$")
STANDARD_HEADERS = {"host", "user-agent", "content-type", "content-length"}


def closed(schema: Any) -> Any:
    """Forbids unknown fields, so that a field that the document omits fails the test."""
    if isinstance(schema, list):
        return [closed(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    keywords = {key: closed(value) for key, value in schema.items()}
    return keywords | {"additionalProperties": False} if "properties" in schema else keywords


def normalized(name: str) -> str:
    return name.replace("_", "").lower()


class DocumentTest(unittest.TestCase):
    folder: Path
    deployment: Deployment
    document: Any

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.deployment = self.enterContext(deploy(self.folder))
        with self.deployment.get("openapi.json") as response:
            self.document = json.load(response)
        (self.folder / "openapi.json").write_text(json.dumps(self.document))

    def execute(self, *command: str, **env: str) -> str:
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        env = os.environ | {"PATH": path} | env
        done = subprocess.run(
            command, cwd=self.folder, env=env, text=True, capture_output=True, timeout=900, check=False
        )
        self.assertEqual(done.returncode, 0, f"{command[0]} failed:\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def run_client(self, *command: str) -> None:
        """Runs a client program while `ann` is the only member of `lobby` in `/chat`."""
        with contextlib.closing(Client(self.deployment.node, "/chat")) as ann:
            self.assertTrue(ann.call("join", "lobby")[0]["ok"])
            self.execute(*command, self.deployment.url, self.deployment.token)

    def assert_has_every_operation(self, generated: list[str]) -> None:
        paths = self.document["paths"].values()
        described = {normalized(it["operationId"]) for methods in paths for it in methods.values()}
        self.assertEqual(described - {normalized(name) for name in generated}, set())

    def validate(self, value: object, schema: Any) -> None:
        Draft202012Validator(schema | {"components": closed(self.document["components"])}).validate(value)

    def test_a_generated_go_client_works(self) -> None:
        found = subprocess.run([ROOT / ".ci/tool", "go"], stdout=subprocess.PIPE, text=True, check=False)
        if found.returncode != 0:
            self.assertFalse(os.environ.get("STRICT"), "STRICT is set, so Go must be available")
            self.skipTest("install go or micromamba")
        go, source = found.stdout.strip(), self.folder / "src"
        output = self.execute(
            *("openapi-generator-cli", "generate", "-g", "go", "-i", "openapi.json", "-o", "src/roomcast"),
            *("--package-name", "roomcast", "--global-property", "apiTests=false"),
        )
        warnings = [line for line in output.splitlines() if re.search(r"\b(WARN|ERROR)\b", line)]
        self.assertEqual([line for line in warnings if not UNAVOIDABLE.search(line)], [])
        apis = "".join(file.read_text() for file in source.glob("roomcast/api_*.go"))
        self.assert_has_every_operation(re.findall(r"APIService\) (\w+)Execute\(", apis))
        shutil.copytree(HERE / "go", source / "client")
        # The client needs only the standard library, so Go downloads nothing.
        env = {"GO111MODULE": "off", "CGO_ENABLED": "0", "GOPATH": str(self.folder)}
        env |= {"GOCACHE": str(ROOT / ".tools/go-cache"), "GOTOOLCHAIN": "local"}
        self.assertEqual(self.execute(go, "fmt", "client", **env), "", "gofmt would change these files")
        self.execute(go, "vet", "client", **env)
        self.execute(go, "build", "-o", "client", "client", **env)
        self.run_client("./client")

    def test_a_generated_python_client_works(self) -> None:
        self.execute(
            *("openapi-python-client", "generate", "--path", "openapi.json", "--fail-on-warning"),
            *("--meta", "none", "--output-path", "roomcast_client"),
        )
        self.assert_has_every_operation([it.stem for it in self.folder.glob("roomcast_client/api/*/*.py")])
        shutil.copy(HERE / "python/client.py", self.folder)
        self.execute("mypy", "--strict", "--follow-imports=silent", "client.py")
        self.run_client(sys.executable, "client.py")

    def test_the_items_of_the_stream_match_their_schemas(self) -> None:
        content = self.document["paths"]["/v1/follow"]["get"]["responses"]["200"]["content"]
        schemas = content["text/event-stream"]["x-events"]
        names = set()
        with self.deployment.get("follow?namespace=/chat&all=true") as stream:
            # The first item proves that the stream has its starting point.
            stream.peek()
            with contextlib.closing(Client(self.deployment.node, "/chat")) as ann:
                ann.call("join", "lobby")
                ann.call("publish", "lobby", "line", "hello")
            for line in itertools.islice(stream, 100):
                field, _, value = line.decode().strip().partition(": ")
                if field == "event":
                    name = value
                    names.add(name)
                elif field == "data":
                    self.validate(json.loads(value), schemas[name])
                    if json.loads(value).get("kind") == "disconnected":
                        break
        self.assertLessEqual({"event", "lifecycle", "mark"}, names)

    def test_webhooks_match_their_schemas(self) -> None:
        with contextlib.closing(Client(self.deployment.node, "/hooks")) as client:
            self.assertEqual(client.call("order", 7), ["done"])
        webhooks = dict(self.document["webhooks"])
        while webhooks:
            request = self.deployment.webhook_requests.get(timeout=DEADLINE_S)
            operation = webhooks.pop(request.body["type"])["post"]
            self.validate(request.body, operation["requestBody"]["content"]["application/json"]["schema"])
            for content in operation["responses"]["200"].get("content", {}).values():
                self.validate(WEBHOOK_RESPONSES[request.body["type"]], content["schema"])
            shared = self.document["components"]["parameters"]
            described = {shared[it["$ref"].split("/")[-1]]["name"] for it in operation["parameters"]}
            self.assertEqual(set(request.headers) - STANDARD_HEADERS, described)
