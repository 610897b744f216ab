// The package's queues after outages under continuing load, and behind nginx. Needs ROOMCAST_BIN and nginx.
// OUTAGES_S=40,70 and RATE=500 select other outages, and the events per second.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect as connectTcp } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { clearInterval, setInterval } from "node:timers";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { createAdapter, Emitter } from "../dist/esm/index.js";
import { ownNodes, UNOWNED } from "./own_nodes.mjs";
import { proxy } from "./proxy.mjs";
import { application, freePort, sleep, until } from "./world.mjs";

/** The second outage outlasts the first deadlines of a call, and the time for which nodes keep a process's sockets. */
const OUTAGES_S = (process.env.OUTAGES_S ?? "1,12").split(",").map(Number);
const RATE = Number(process.env.RATE ?? 50), TICK_MS = 20;
/** A round trip outlasts the pause between two events, so a queue is never idle. */
const DELAY_MS = 50;
const DEADLINE_MS = 120_000;

const { nodes: [node], clients: [port] } = await ownNodes(1, { settings: UNOWNED });
let count = 0;

async function listen(t, url) {
  const socket = connect(url, { forceNew: true, transports: ["websocket"] }), arrived = [];
  socket.on("n", (number) => arrived.push(number));
  t.after(() => socket.disconnect());
  await until(() => socket.connected, DEADLINE_MS);
  return arrived;
}

async function adapterServer(t, options) {
  const http = createServer(), io = new Server(http, { adapter: createAdapter(options) });
  await once(http.listen(0, "127.0.0.1"), "listening");
  t.after(() => io.close());
  return io;
}

/** Each part returns its `emit`, and the events of a client that does not depend on the part's own link. */
const PARTS = {
  async Emitter(t, options, namespace) {
    const emitter = new Emitter(options, namespace);
    t.after(() => emitter.close());
    return [(...args) => emitter.emit("n", ...args), await listen(t, `http://${port}${namespace}`)];
  },
  async createAdapter(t, options, channel) {
    // A server that stays silent for longer counts as gone.
    const common = { channel, heartbeatTimeout: DEADLINE_MS };
    const [io, other] = [await adapterServer(t, { ...options, ...common }), await adapterServer(t, { nodes: [node], ...common })];
    return [(...args) => io.emit("n", ...args), await listen(t, `http://127.0.0.1:${other.httpServer.address().port}`)];
  },
  async useRoomcast(t, options, namespace) {
    await application(t, (server) => server.of(namespace), { nodes: [node] });
    const arrived = await listen(t, `http://${port}${namespace}`), io = await application(t, (server) => server.of(namespace), options);
    return [(...args) => io.of(namespace).emit("n", ...args), arrived];
  },
};

async function start(t, part, address) {
  const errors = [], [emit, arrived] = await PARTS[part](t, { nodes: [address], onError: (error) => errors.push(error) }, `/${part}-${count++}`);
  return { emit, arrived, errors };
}

async function nginx(directives) {
  const folder = mkdtempSync(join(tmpdir(), "nginx-")), listening = await freePort();
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path .;`).join(" ");
  const server = `listen 127.0.0.1:${listening} http2; ${directives} location / { grpc_pass ${node}; }`;
  writeFileSync(join(folder, "nginx.conf"), `events {} http { access_log off; ${paths} server { ${server} } }`);
  const flags = ["-p", folder, "-c", "nginx.conf", "-e", "error.log", "-g", "daemon off; master_process off; pid nginx.pid;"];
  const child = spawn("nginx", flags, { env: { PATH: `${process.env.PATH}:/usr/sbin` }, stdio: "ignore" });
  child.unref();
  process.once("exit", () => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true });
  });
  await until(() => once(connectTcp(listening, "127.0.0.1").end().resume(), "connect").catch(() => false));
  return `127.0.0.1:${listening}`;
}

describe("under continuing load, each event arrives once and in order", { concurrency: true }, () => {
  for (const part of Object.keys(PARTS)) {
    for (const seconds of OUTAGES_S) {
      test(`${part} after ${seconds} s of silence`, async (t) => {
        const link = await proxy(() => node, DELAY_MS), { emit, arrived, errors } = await start(t, part, link.address);
        let sent = 0;
        const load = setInterval(() => { for (let i = 0; i < RATE * TICK_MS / 1000; i++) emit(sent++); }, TICK_MS);
        try {
          await until(() => arrived.length, DEADLINE_MS);
          link.silentConnects = Infinity;
          link.silence();
          await sleep(seconds * 1000);
          link.silentConnects = 0;
          // The second round shows that the backlog shrinks.
          for (let round = 0; round < 2; round++) {
            const before = sent;
            await until(() => arrived.length > before, DEADLINE_MS);
          }
        } finally {
          clearInterval(load);
        }
        await until(() => arrived.length >= sent, DEADLINE_MS);
        assert.deepEqual([arrived, errors], [[...Array(sent).keys()], []]);
      });
    }
  }
});

for (const [part, directives] of [["Emitter", ""], ["Emitter", "client_max_body_size 100k;"], ["createAdapter", ""], ["useRoomcast", ""]]) {
  test(`a burst of ${part} passes nginx with ${directives || "its defaults"}`, async (t) => {
    const { emit, arrived, errors } = await start(t, part, await nginx(directives)), all = [...Array(700).keys()];
    for (const number of all) emit(number, "日".repeat(1500));
    await until(() => errors.length || arrived.length >= all.length, DEADLINE_MS);
    assert.deepEqual([errors, arrived], [[], all]);
  });
}
