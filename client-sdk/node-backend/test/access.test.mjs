// The forms of addresses, tokens and CAs. Needs no nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { Server } from "socket.io";
import { createAdapter, Emitter, useRoomcast } from "../dist/esm/index.js";
import { Nodes } from "../dist/esm/nodes.js";

const [PEM, OTHER_PEM] = rootCertificates;

function dial(options) {
  const node = new Nodes({ nodes: ["https://localhost"], ...options }).dial();
  node.close();
  return node;
}

function assertRejected(options, message) {
  for (const create of [(all) => new Emitter(all), createAdapter, (all) => useRoomcast(new Server(), all)]) {
    assert.throws(() => create({ nodes: ["https://127.0.0.1:1"], channel: "/channel", ...options }), message);
  }
}

test("an address has the same port and TLS for calls and for streams", () => {
  const forms = [
    [["localhost:4000"], "localhost:4000 http://localhost:4000"], [" [::1]:4000 ,[::1]:4000", "[::1]:4000 http://[::1]:4000"],
    ["http://localhost", "localhost:80 http://localhost"], [[new URL("https://localhost")], "localhost:443 https://localhost"],
    ["HTTPS://localhost:80/", "localhost:80 https://localhost:80"], ["dns:///localhost:443", "localhost:443 http://localhost:443"],
  ];
  for (const [nodes, expected] of forms) {
    const { address, url } = dial({ nodes });
    assert.equal(`${address} ${url.origin}`, expected);
  }
});

test("every other address is an error at the call", () => {
  for (const node of ["localhost", "4000", "localhost:0", "localhost:99999", "ws://localhost:1", "https://localhost/v1", "a@localhost:1", null]) {
    assertRejected({ nodes: ["localhost:1", node] }, /`nodes` is .*; expected: at least one HOST:PORT/s);
  }
});

test("a CA and a token can come from a file or from the environment", () => {
  const forms = [PEM, Buffer.from(`\ufeff${PEM}`), PEM.replaceAll("\n", "\\n"), [PEM]];
  for (const ca of forms) assert.equal(String(dial({ ca }).access.ca), PEM.trim());
  assert.equal(String(dial({ ca: [PEM, OTHER_PEM] }).access.ca), `${PEM.trim()}\n${OTHER_PEM.trim()}`);
  assert.deepEqual(dial({ token: Buffer.from("secret\r\n") }).metadata.get("authorization"), ["Bearer secret"]);
});

test("a CA is never ignored", () => {
  assertRejected({ ca: "./ca.pem" }, /`ca` contains no certificate; expected: the content of a PEM file/);
  assertRejected({ ca: PEM, nodes: ["127.0.0.1:1"] }, /would send the token without TLS/);
});
