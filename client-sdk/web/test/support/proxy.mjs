// A round-robin TCP load balancer whose connections a test can break or delay.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { Transform } from "node:stream";
import tls from "node:tls";

/** What a company's proxy can do to a WebSocket request. */
export const WEBSOCKET_FAULTS = ["ignores the request", "drops all frames", "closes after the upgrade"];

/** Passes each chunk and the end after a delay, in order. */
function delayed(ms) {
  return new Transform({
    transform(chunk, _, done) {
      setTimeout(() => this.push(chunk), ms);
      done();
    },
    flush: (done) => void setTimeout(done, ms),
  });
}

function breakWebSocket({ client, upstream }, fault) {
  upstream.unpipe().resume();
  if (fault === "ignores the request") return;
  upstream.once("data", (bytes) => {
    client.write(bytes.subarray(0, bytes.indexOf("\r\n\r\n") + 4));
    if (fault === "closes after the upgrade") client.end();
  });
}

/** With `ca`, the proxy reaches the nodes over TLS. */
export async function startProxy(nodes, ca) {
  const secureContext = ca && tls.createSecureContext({ ca });
  const pairs = new Set();
  let next = 0;
  const server = createServer({ noDelay: true }, (client) => {
    if (proxy.isOffline) return client.destroy();
    const node = proxy.nodes[next++ % proxy.nodes.length];
    const upstream = (ca ? tls.connect : connect)({ port: node.port, host: "127.0.0.1", secureContext }).setNoDelay();
    const pair = { client, upstream, node };
    pairs.add(pair);
    for (const [from, to] of [[client, upstream], [upstream, client]]) {
      from.on("error", () => to.destroy()).on("close", () => to.destroyed && pairs.delete(pair));
      (proxy.roundTripMs ? from.pipe(delayed(proxy.roundTripMs / 2)) : from).pipe(to);
    }
    let budget = proxy.budgets.shift();
    // The listener precedes the pipe's, so the chunk is lost.
    if (budget) upstream.prependListener("data", ({ length }) => (budget -= length) < 0 && [client, upstream].forEach((socket) => socket.destroy()));
    // A client can reuse the connection of an earlier request for its upgrade.
    if (proxy.webSocketFault) client.on("data", (bytes) => /^upgrade: websocket/im.test(bytes) && breakWebSocket(pair, proxy.webSocketFault));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const proxy = {
    nodes,
    pairs,
    url: `http://127.0.0.1:${server.address().port}`,
    /** Whether new connections fail. */
    isOffline: false,
    /** These two apply to new connections. */
    roundTripMs: 0,
    webSocketFault: undefined,
    /** How many bytes each of the next connections may carry to the client before it breaks. */
    budgets: [],
    cut: () => pairs.forEach(({ client, upstream }) => [client, upstream].forEach((socket) => socket.destroy())),
    /** Discards what the nodes send on the current connections. Requests still arrive. */
    mute: () => pairs.forEach(({ upstream }) => upstream.unpipe().resume()),
    close() {
      server.close();
      proxy.cut();
    },
  };
  return proxy;
}
