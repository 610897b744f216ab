// The thread of links.mjs. It reports two proxy addresses for each node.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";

/** The shared `state` has the bytes per second, and then the current peer port of each node. */
const state = workerData;

/** Connections take turns with pieces of this size. */
const PIECE_BYTES = 8192;
/** Smaller messages pass at once, so that heartbeats and lease renewals do not wait for batches. */
const CONTROL_BYTES = 512;
/** A link may use the bandwidth of this much past time. Otherwise the late timers of a busy machine would lower the bandwidth. */
const CREDIT_MS = 250;

/** Returns a function that passes one connection's data on. All its connections share the bandwidth. */
function carrier() {
  let freeAt = 0;
  return async (from, to) => {
    for await (const data of from) {
      for (let start = 0; start < data.length; start += PIECE_BYTES) {
        const piece = data.subarray(start, start + PIECE_BYTES), now = performance.now();
        freeAt = Math.max(freeAt, now - CREDIT_MS) + 1000 * piece.length / state[0];
        if (freeAt > now && data.length > CONTROL_BYTES) await sleep(freeAt - now);
        to.write(piece);
      }
    }
  };
}

async function listen(index, carry) {
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: "127.0.0.1", port: state[index], noDelay: true });
    for (const socket of [near, far]) socket.on("error", () => {});
    far.on("close", () => near.destroy()).pipe(near);
    void carry(near, far).catch(() => {}).then(() => far.end());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${server.address().port}`;
}

const addresses = [];
for (let index = 1; index < state.length; index++) {
  const carry = carrier();
  addresses.push([await listen(index, carry), await listen(index, carry)]);
}
parentPort.postMessage(addresses);
