// The network between the clients and the servers.
import { Agent } from "node:http";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

function relay(from, to) {
  const waiting = [];
  let written = Promise.resolve();
  const flush = async () => {
    if (!waiting.length) return;
    if (Math.random() < 0.5) await sleep(Math.random() ** 4 * 15);
    const data = Buffer.concat(waiting.splice(0)), split = Math.floor(Math.random() * data.length);
    to.write(data.subarray(0, split));
    if (Math.random() < 0.3) await sleep(1);
    to.write(data.subarray(split));
  };
  const end = () => written.then(() => to.end());
  from.on("end", end).on("error", end).on("data", (data) => {
    waiting.push(data);
    written = written.then(flush);
  });
}

/** A TCP proxy that delays, merges and splits data at random. The self-checks use it. */
export const delayingProxy = (port) => createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
  const server = connect({ port, host: "127.0.0.1", noDelay: true, allowHalfOpen: true });
  relay(client.unref(), server.unref());
  relay(server, client);
});

/** Also destroys WebSocket connections, which a client that stops during an upgrade can leave open. */
export class ClosingAgent extends Agent {
  #open = new Set();

  createConnection(...args) {
    const socket = super.createConnection(...args);
    this.#open.add(socket);
    return this.destroyed ? socket.unref() : socket.once("close", () => this.#open.delete(socket));
  }

  destroy() {
    this.destroyed = true;
    for (const socket of this.#open) socket.destroy();
  }
}
