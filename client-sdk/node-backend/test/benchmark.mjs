// Runs one application on plain Socket.IO and on three nodes in alternation, and prints the medians as a table. Needs ROOMCAST_BIN.
import { fork } from "node:child_process";
import { once } from "node:events";
import { performance } from "node:perf_hooks";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { useRoomcast } from "../dist/esm/index.js";
import { freePort, sleep } from "./world.mjs";

const CLIENTS = Number(process.env.CLIENTS ?? 100), ROUNDS = 7, TEXT = "x".repeat(100);
const median = (values) => [...values].sort((a, b) => a - b)[values.length >> 1];

/** Returns the duration of each of `count` sequential runs. */
async function timed(count, run) {
  const durations = [];
  for (let index = 0; index < count; index++) {
    const start = performance.now();
    await run(index);
    durations.push(performance.now() - start);
  }
  return durations;
}

async function serve({ port, nodes }) {
  const io = new Server(port, process.env.RECOVERY ? { connectionStateRecovery: {} } : {});
  io.on("connection", (socket) => {
    socket.join("all");
    socket.on("acknowledge", (text, ack) => ack(text));
    socket.on("reply", (text) => socket.emit("text", text));
    socket.on("ask", async (ack) => ack(await timed(100, () => socket.emitWithAck("question"))));
    socket.on("broadcast", (text) => io.to("all").emit("text", text));
    socket.on("loop", (text) => io.sockets.sockets.forEach((other) => other.emit("text", text)));
  });
  if (nodes) await useRoomcast(io, { nodes }).start();
  process.on("message", () => process.send(process.cpuUsage())).on("disconnect", () => process.exit()).send("ready");
}

const toAll = (event) => (clients) => timed(60, (index) => {
  clients[index % 3].emit(event, TEXT);
  return Promise.all(clients.map((client) => once(client, "text")));
});

const SCENES = {
  "Connect and join": (clients, addresses) => timed(CLIENTS, (index) => {
    clients.push(connect(`http://${addresses[index % addresses.length]}`, { forceNew: true, transports: ["websocket"] }));
    return once(clients[index].on("question", (ack) => ack()), "connect");
  }),
  "Client event with acknowledgement": (clients) => timed(900, (index) => clients[index % 3].emitWithAck("acknowledge", TEXT)),
  "The same, 50 clients at once": async (clients) => (
    await Promise.all(clients.slice(0, 50).map((client) => timed(60, () => client.emitWithAck("acknowledge", TEXT))))).flat(),
  "Reply with `socket.emit`": (clients) => timed(900, (index) => once(clients[index % 3].emit("reply", TEXT), "text")),
  async "`await socket.emitWithAck`"(clients) {
    const durations = [];
    for (const client of clients.slice(0, 9)) durations.push(...await client.emitWithAck("ask"));
    return durations;
  },
  [`Loop of ${CLIENTS} \`socket.emit\``]: toAll("loop"),
  [`Broadcast to ${CLIENTS} sockets`]: toAll("broadcast"),
};

async function start(options, addresses) {
  const child = fork(new URL(import.meta.url), [JSON.stringify(options)]);
  process.prependListener("exit", () => child.kill());
  await once(child, "message");
  const cpu = async () => {
    child.send("cpu");
    const [{ user, system }] = await once(child, "message");
    return user + system;
  };
  return { addresses, cpu, samples: [] };
}

async function compare() {
  const { nodes, clients: addresses } = await (await import("./own_nodes.mjs")).ownNodes(3), port = await freePort();
  const sides = [await start({ port }, [`127.0.0.1:${port}`]), await start({ nodes }, addresses)];
  // Round 0 warms up.
  for (let round = 0; round <= ROUNDS; round++) for (const { addresses, cpu, samples } of sides) {
    const clients = [];
    for (const [name, play] of Object.entries(SCENES)) {
      const before = await cpu(), durations = await play(clients, addresses);
      await sleep(50);
      if (round) samples.push({ name, ms: median(durations), cpu: (await cpu() - before) / durations.length });
    }
    for (const client of clients) client.disconnect();
    await sleep(500);
  }
  console.log("| Operation | Socket.IO, ms | Roomcast, ms | Latency | Node.js CPU time |\n|---|---|---|---|---|");
  for (const name of Object.keys(SCENES)) {
    const of = (key) => sides.map(({ samples }) => median(samples.filter((sample) => sample.name === name).map((sample) => sample[key])));
    const ratios = [of("ms"), of("cpu")].map(([plain, ours]) => `${(ours / plain).toFixed(1)}×`);
    console.log(`| ${[name, ...of("ms").map((ms) => ms.toFixed(2)), ...ratios].join(" | ")} |`);
  }
  process.exit();
}

await (process.send ? serve(JSON.parse(process.argv[2])) : compare());
