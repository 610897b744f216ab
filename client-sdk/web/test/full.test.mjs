// Publishes to a namespace that has no memory left.
import assert from "node:assert/strict";
import { after, it } from "node:test";
import { Client } from "@roomcast/client";
import { NodeWebSocket } from "socket.io-client";
import { binary, Cluster } from "../../../cluster-tests/launchers/launcher.mjs";
import { FLAGS, whileFull } from "../../../cluster-tests/troubles/full.mjs";
import { range, until } from "./fixture.mjs";

const cluster = await Cluster.create({ members: 1 });
after(() => cluster.stop());
Object.assign(cluster, { mode: "development", command: [binary(), "serve", "--groups", "1", ...FLAGS] });
await cluster.start();

/** Returns a client whose link has shown that the node keeps the order. It records its attempts and their rejections. */
async function publisher(t, room, timeout) {
  const wire = { attempts: 0, rejections: 0 };
  class Counting extends NodeWebSocket {
    write(packets) {
      wire.attempts += packets.filter(({ data }) => data?.includes('["publish"')).length;
      super.write(packets);
    }
    onData(data) {
      wire.rejections += data.includes('"memory_full"');
      super.onData(data);
    }
  }
  const options = { auth: { identity: room }, timeout, onError() {}, socket: { transports: [Counting] } };
  const client = new Client(`http://${cluster.nodes[0].client}/full`, options);
  t.after(() => client.close());
  await client.publish(room, "n", "first");
  wire.attempts = 0;
  return {
    wire,
    burst: () => Promise.all(range(0, 200).map((value) => client.publish(room, "n", value).then(() => "ok", ({ code }) => code))),
    history: async () => (await client.call("history", room)).events.map(({ args }) => args[0]),
  };
}

it("a burst of publishes waits for memory without flooding the node, and arrives once and in order or not at all", async (t) => {
  const [patient, hasty] = [await publisher(t, "patient", 120_000), await publisher(t, "hasty", 4000)];
  let waiting, expired;
  await whileFull(cluster, "/full", async () => {
    waiting = patient.burst();
    expired = await hasty.burst();
    await until(() => patient.wire.attempts > 64);
    assert.ok(patient.wire.rejections && patient.wire.attempts < 70, `${patient.wire.attempts} attempts`);
  });
  assert.deepEqual([...new Set(await waiting)], ["ok"]);
  assert.deepEqual(await patient.history(), ["first", ...range(0, 200)]);
  assert.ok(patient.wire.attempts < 280, `${patient.wire.attempts} attempts`);

  // The timeout of a publish must not release the next one, whose outcome would then be unknown.
  assert.deepEqual([hasty.wire.attempts, [...new Set(expired)]], [64, ["overloaded", "unavailable"]]);
  assert.deepEqual(await hasty.history(), ["first"]);
});
