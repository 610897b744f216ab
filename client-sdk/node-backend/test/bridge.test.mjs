import assert from "node:assert/strict";
import { test } from "node:test";
import { Emitter } from "../dist/esm/index.js";
import { newChannel, RECOVERY, server, visitor } from "./adapters.mjs";
import { application, nodes, ports, until } from "./world.mjs";

for (const [namespace, options] of [["/plain", {}], ["/recovering", RECOVERY]]) {
  test(`with \`bridge\`, an adapter server, a backend and an emitter reach all clients once (${namespace})`, async (t) => {
    const channel = newChannel(), adapter = await server(t, { channel, bridge: true }, options);
    const backend = await application(t, (io) => io.of(namespace), { channel, bridge: true }, options);
    const emitter = new Emitter({ nodes, channel, bridge: true }), senders = [adapter.io, backend, emitter].map((sender) => sender.of(namespace));
    const clients = [await visitor(t, adapter, namespace), await visitor(t, new URL(ports[0]), namespace)];
    t.after(() => emitter.close());
    await until(() => senders[1].sockets.size);
    for (const [index, sender] of senders.entries()) {
      sender.local?.emit("local", `local ${index}`);
      sender.socketsJoin("room");
      sender.to("room").emit("news", index);
      sender.socketsLeave("room");
      sender.to("room").emit("news", "never");
      sender.emit("news", `end ${index}`);
      await until(() => clients.every(({ values }) => values.includes(`end ${index}`)));
    }
    assert.deepEqual(clients[0].values, ["local 0", 0, "end 0", 1, "end 1", 2, "end 2"]);
    assert.deepEqual(clients[1].values, [0, "end 0", "local 1", 1, "end 1", 2, "end 2"]);
    senders[0].in(clients[1].id).disconnectSockets();
    senders[1].in(clients[0].id).disconnectSockets();
    await until(() => clients.every(({ disconnected }) => disconnected));
  });
}

test("a bridged event counts towards `queueBytesMax` only until it is committed", async (t) => {
  const channel = newChannel(), emitter = new Emitter({ nodes, channel });
  t.after(() => emitter.close());
  const client = await visitor(t, await server(t, { channel }));
  for (const value of ["first", "second"]) {
    emitter.emit("news", value);
    assert.ok(emitter.relay.backlog.bytes > 0);
    await emitter.flush();
    assert.equal(emitter.relay.backlog.bytes, 0);
    await until(() => client.values.includes(value));
  }
});
