// A round-robin TCP load balancer whose connections a test can break.
import { once } from "node:events";
import { connect, createServer } from "node:net";

export async function startProxy(nodes) {
  const pairs = new Set();
  let next = 0;
  const server = createServer({ noDelay: true }, (client) => {
    if (proxy.isOffline) return client.destroy();
    const node = proxy.nodes[next++ % proxy.nodes.length];
    const upstream = connect({ port: node.port, host: "127.0.0.1", noDelay: true });
    const pair = { client, upstream, node };
    pairs.add(pair);
    for (const [from, to] of [[client, upstream], [upstream, client]]) {
      from.on("error", () => to.destroy()).on("close", () => to.destroyed && pairs.delete(pair)).pipe(to);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const proxy = {
    nodes,
    pairs,
    url: `http://127.0.0.1:${server.address().port}`,
    /** Whether new connections fail. */
    isOffline: false,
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
