// Measures how one client keeps pace with a stream of publishes to one room, beside socket.io-client, while their node is killed.
// RATE is the number of publishes per second, and ROUND_TRIP_MS the delay of the network. FLAGS has further flags for the nodes.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "@roomcast/client";
import { io } from "socket.io-client";
import { startCluster, until } from "./support/cluster.mjs";
import { startProxy } from "./support/proxy.mjs";

const [RATE, ROUND_TRIP_MS] = [Number(process.env.RATE ?? 200), Number(process.env.ROUND_TRIP_MS ?? 100)];
const SECONDS = 20;
const COUNT = RATE * SECONDS;

const cluster = await startCluster({ policy: "", members: 3, gateways: 1, isReference: true, flags: process.env.FLAGS?.split(" ") });
const [victim, ...others] = cluster.nodes;
const proxy = Object.assign(await startProxy([victim], cluster.ca), { roundTripMs: ROUND_TRIP_MS });
const login = (org) => cluster.token({ sub: `writer@${org}`, org });

const client = new Client(`${proxy.url}/org-package`, { getToken: () => login("package") });
const socket = io(`${proxy.url}/org-stock`, { auth: { token: login("stock") }, transports: ["websocket"] });
client.connect();
await until(() => socket.connected && client.state.get().status === "connected");
proxy.nodes = others;

async function measure(name, org, publish) {
  const [start, calls, times] = [performance.now(), [], []];
  for (let number = 0; number < COUNT; number++) {
    const due = start + (1000 * number) / RATE;
    if (due > performance.now()) await sleep(due - performance.now());
    calls.push(publish(number).then(() => times.push(performance.now() - due), () => {}));
  }
  await Promise.all(calls);
  const seconds = (performance.now() - start) / 1000;
  const stored = [];
  for (let page = { more: true, offset: "" }; page.more; ) {
    page = await cluster.api(`history?namespace=/org-${org}&room=chat:a&after=${page.offset}`);
    stored.push(...page.events.map(({ args }) => args[0]));
  }
  times.sort((a, b) => a - b);
  const isOrdered = stored.every((number, index) => number > (stored[index - 1] ?? -1));
  const [median, slowest] = [times[times.length >> 1], times.at(-1)].map(Math.round);
  console.log(`${name}: ${stored.length} of ${COUNT} stored, ${isOrdered ? "in order and once" : "REORDERED OR REPEATED"}, ${COUNT - times.length} failed, ` +
    `${Math.round(stored.length / seconds)} per second, median ${median} ms, slowest ${slowest} ms`);
}

await Promise.all([
  measure("@roomcast/client", "package", (number) => client.publish("chat:a", "n", number)),
  measure("socket.io-client", "stock", (number) => socket.emitWithAck("publish", { rooms: "chat:a", key: `k${number}` }, "n", number)
    .then(({ ok }) => ok || Promise.reject(new Error("rejected")))),
  sleep((SECONDS * 1000) / 2).then(() => victim.kill()),
]);
process.exit();
