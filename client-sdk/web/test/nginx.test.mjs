// `@roomcast/client/server` behind nginx with its default limits and buffering.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, it } from "node:test";
import { Answers, ServerClient } from "@roomcast/client/server";
import { claimPorts } from "../../../cluster-tests/launchers/launcher.mjs";
import { dataOf, range, startFixture, unique, until } from "./fixture.mjs";

const { cluster } = await startFixture({ settings: { event_bytes_max: 2_000_000 } });
const [plain, strict, down, secure, closed] = await claimPorts();
const { dir, nodes: [{ api }] } = cluster;
const proxy = (listen, upstream, more = "") => `server { listen 127.0.0.1:${listen}; ${more} location / { proxy_pass http://${upstream}; } }`;
const request = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=proxy", "-keyout", "proxy.key", "-out", "proxy.crt"];
await once(spawn("openssl", request, { cwd: dir, stdio: "ignore" }), "exit");
const configuration = cluster.write("nginx.conf", `daemon off; master_process off; pid pid; events {}
http {
  access_log off; ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`).join(" ")}
  ${proxy(plain, api)}
  ${proxy(strict, api, "client_max_body_size 16k;")}
  ${proxy(down, `127.0.0.1:${closed}`)}
  ${proxy(`${secure} ssl`, api, "ssl_certificate proxy.crt; ssl_certificate_key proxy.key;")}
}`);
const nginx = spawn("nginx", ["-p", dir, "-e", "nginx.log", "-c", configuration], { env: { PATH: `${process.env.PATH}:/usr/sbin` }, stdio: "inherit" });
after(() => nginx.kill("SIGKILL"));
await until(() => fetch(`http://127.0.0.1:${plain}`).catch(() => false));

/** With this timeout, a call that waits for it fails its test. */
const open = (port, scheme = "http") => new ServerClient({ url: `${scheme}://127.0.0.1:${port}`, token: cluster.apiToken, timeout: 600_000 });
const LIMIT = { timeout: 120_000 };

for (const [limit, port, count] of [["its default limit", plain, 300], ["a lower limit", strict, 20]]) {
  it(`only an event that exceeds ${limit} alone is too large`, LIMIT, async () => {
    const [server, room] = [open(port), unique()];
    const texts = range(0, count).map((number) => number + "語".repeat(number === 7 ? (port === plain ? 400_000 : 6000) : 1500));
    const outcomes = await Promise.allSettled(texts.map((text) => server.publish(room, "n", text)));
    assert.deepEqual(outcomes.flatMap(({ reason }, index) => (reason ? [[index, reason.code]] : [])), [[7, "too_large"]]);
    const stored = [];
    for (let page = { more: true }; page.more; ) stored.push(...dataOf((page = await server.history(room, { after: page.next }))));
    assert.deepEqual(stored, texts.toSpliced(7, 1));
  });
}

it("a resumed answer arrives while it is running, also with parts of the largest size", LIMIT, async () => {
  const [answers, id] = [new Answers(open(plain)), unique("chat")];
  let model;
  const { done } = answers.record(id, new ReadableStream({ start: (controller) => (model = controller) }), { answerId: "q" });
  const reader = (await answers.resume(id, { answerId: "q" })).getReader();
  for (const chunk of ["a", "語".repeat(400_000), "b"]) {
    model.enqueue(chunk);
    assert.equal((await reader.read()).value, chunk);
  }
  model.close();
  await done;
  assert.ok((await reader.read()).done);
});

it("a call stops waiting for a proxy that reaches no node", LIMIT, () => Promise.all([
  assert.rejects(open(down).publish("a", "n"), { code: "unknown_outcome", message: /reaches no node: HTTP 502/ }),
  assert.rejects(open(down).history("a"), { code: "unavailable", message: /reaches no node: HTTP 502/ }),
]));

it("a failed TLS handshake is certain, and is named", LIMIT, () => Promise.all([
  assert.rejects(open(secure, "https").publish("a", "n"), { code: "unavailable", message: /self.signed certificate/ }),
  assert.rejects(open(plain, "https").publish("a", "n"), { code: "unavailable", message: /ERR_SSL_/ }),
]));
