"""Runs the publishing targets against OCI, npm and Python registries on loopback, and a mock of `gh`."""

import base64
import http.server
import json
import os
import platform
import socket
import subprocess
import sys
import tarfile
import threading
import unittest
from typing import Any

from support import ROOT, VERSION, attempt, eventually, placeholder_image, run, scratch, tool

# Builds the image as a machine of another architecture would.
CROSS = """import platform, runpy, sys
platform.machine = lambda machine=sys.argv.pop(): machine
runpy.run_path(sys.argv.pop(1), run_name="__main__")"""


class Publishing(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = scratch(self)
        self.dist = self.folder / "dist"
        self.dist.mkdir()
        # An empty home has no credentials for any real registry.
        self.environment = {"PATH": f"{self.folder}:{os.environ['PATH']}", "HOME": str(self.folder)}

    def make(self, *arguments: str) -> str:
        return run("make", "-C", ROOT, f"DIST={self.dist}", *arguments, env=self.environment)

    def start_registry(self, crane: str) -> str:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            address = f"127.0.0.1:{probe.getsockname()[1]}"
        command = [crane, "registry", "serve", "--address", address]
        server = subprocess.Popen(command, stderr=subprocess.DEVNULL, env=self.environment)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        catalog = (crane, "catalog", address)
        eventually("the registry runs", lambda: attempt(*catalog, env=self.environment).returncode == 0)
        return address

    def test_the_chart_points_at_the_image_for_both_platforms(self) -> None:
        crane, helm = tool("crane"), tool("helm")
        address = self.start_registry(crane)
        placeholder_image(self.folder, self.folder / f"{platform.machine()}.tar")
        for machine in ("x86_64", "aarch64"):
            target = self.dist / f"roomcast-{VERSION}-image-{machine}.tar"
            arguments = (ROOT / "Dockerfile", self.folder, target, f"roomcast:{VERSION}", machine)
            run(sys.executable, "-c", CROSS, ROOT / ".ci/image", *arguments)
        settings = (f"REGISTRY={address}/Some-Owner", "PUBLISH_FLAGS=--plain-http")

        self.make("chart-archive")
        with self.assertRaisesRegex(AssertionError, "does not use"):
            self.make("publish-chart", *settings)
        self.make("chart-archive", *settings)
        with self.assertRaisesRegex(AssertionError, "NAME_UNKNOWN"):
            self.make("publish-chart", *settings)
        self.make("publish-image", "publish-chart", *settings)

        image = f"{address}/some-owner/roomcast:{VERSION}"
        index = json.loads(run(crane, "manifest", image, env=self.environment))
        self.assertEqual(
            [each["platform"]["architecture"] for each in index["manifests"]], ["amd64", "arm64"]
        )
        run(crane, "validate", "--remote", image, env=self.environment)
        chart = (f"oci://{address}/some-owner/charts/roomcast", "--version", VERSION, "--plain-http")
        values = "mode=development,secret=chat"
        rendered = run(helm, "template", "chat", *chart, "--set", values, env=self.environment)
        images = {line.strip() for line in rendered.splitlines() if line.strip().startswith("image:")}
        self.assertEqual(images, {f'image: "{image}"'})

    def test_npm_receives_the_packed_files(self) -> None:
        uploads: list[dict[str, Any]] = []

        class Registry(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_error(404)

            def do_PUT(self) -> None:
                uploads.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(201)
                self.end_headers()

            def log_message(self, format: str, *args: Any) -> None:
                pass

        server = http.server.HTTPServer(("127.0.0.1", 0), Registry)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        address = f"//127.0.0.1:{server.server_port}/"
        settings = [f"registry=http:{address}", f"{address}:_authToken=test", "update-notifier=false"]
        (self.folder / ".npmrc").write_text("\n".join(settings))
        self.make("npm-archive", "web-package", "checksums", "publish-npm")
        self.make("publish-npm", "NPM_PACKAGES=client")
        for name, upload in zip(("backend", "client", "client"), uploads, strict=True):
            self.assertEqual((upload["name"], upload["access"]), (f"@roomcast/{name}", "public"))
            [attachment] = upload["_attachments"].values()
            packed = self.dist / f"roomcast-{name}-{VERSION}.tgz"
            self.assertEqual(base64.b64decode(attachment["data"]), packed.read_bytes())
            self.assertIn(packed.name, (self.dist / "SHA256SUMS").read_text())
        with tarfile.open(self.dist / f"roomcast-client-{VERSION}.tgz") as archive:
            top = {name.split("/")[1] for name in archive.getnames()}
        self.assertEqual(top, {"LICENSE", "README.md", "dist", "package.json"})

    def test_pypi_receives_the_wheel(self) -> None:
        uploads: list[bytes] = []

        class Index(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                uploads.append(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response_only(200)
                self.end_headers()

        server = http.server.HTTPServer(("127.0.0.1", 0), Index)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        flags = f"--repository-url http://127.0.0.1:{server.server_port}/ -u test -p test"
        self.make("wheel", "checksums", "publish-pypi", f"PUBLISH_FLAGS={flags}")
        [upload], [wheel] = uploads, self.dist.glob("*.whl")
        self.assertIn(wheel.read_bytes(), upload)
        self.assertIn(wheel.name, (self.dist / "SHA256SUMS").read_text())

    def test_the_release_gets_the_files_of_this_version_and_their_checksums(self) -> None:
        (self.folder / "gh").write_text('#!/bin/sh\necho "$@" > "$HOME/arguments"; cat > "$HOME/notes"\n')
        (self.folder / "gh").chmod(0o755)
        archive = self.dist / f"roomcast-{VERSION}-linux-x86_64.tar.gz"
        archive.write_text("new")
        (self.dist / "roomcast-0.1.0-linux-x86_64.tar.gz").write_text("old")
        self.make("checksums", "publish-release")
        arguments = (self.folder / "arguments").read_text().split()
        self.assertEqual(arguments[:3], ["release", "create", f"v{VERSION}"])
        self.assertEqual(
            [each for each in arguments if "/" in each], [str(archive), f"{self.dist}/SHA256SUMS"]
        )
        self.assertNotIn("\n## ", (self.folder / "notes").read_text())
        archive.write_text("damaged")
        with self.assertRaisesRegex(AssertionError, "FAILED"):
            self.make("publish-release")

    def test_the_sbom_lists_only_linked_crates(self) -> None:
        tool("syft")
        # Cargo needs the real home.
        run("make", "-C", ROOT, f"DIST={self.dist}", "sbom")
        document = json.loads((self.dist / f"roomcast-{VERSION}.cdx.json").read_text())
        names = {each["name"] for each in document["components"]}
        self.assertLessEqual({"roomcast", "openraft", "rustls", "tokio"}, names)
        self.assertFalse({"proptest", "roomcast-cluster-tests", "protox"} & names)
