// A TCP load balancer whose connections a test can cut or silence.
import { once } from "node:events";
import { connect, createServer } from "node:net";

/** `choose` returns the `host:port` for a new connection. Without one, the connection is closed. `delayMs` applies each way. */
export async function proxy(choose, delayMs = 0) {
  const open = new Set(), silent = new WeakSet();
  const later = (action) => delayMs ? setTimeout(action, delayMs) : action();
  const server = createServer({ noDelay: true }, (near) => {
    const [host, port] = choose()?.split(":") ?? [];
    if (!host) return near.destroy();
    const far = connect({ host, port, noDelay: true }), isSilent = balancer.silentConnects-- > 0;
    for (const [from, to] of [[near, far], [far, near]]) {
      open.add(from.unref());
      if (isSilent) silent.add(from);
      from.on("error", () => undefined).on("data", (data) => silent.has(from) || later(() => to.write(data))).on("close", () => {
        open.delete(from);
        if (!silent.has(from)) later(() => to.end());
      });
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const balancer = {
    address: `127.0.0.1:${server.unref().address().port}`,
    /** How many of the next connections lead to a hung node. */
    silentConnects: 0,
    /** The open connections pass no more data, as if their node hung. */
    silence() { for (const socket of open) silent.add(socket); },
    cut() { for (const socket of open) socket.destroy(); },
    close() {
      server.close();
      balancer.cut();
    },
  };
  return balancer;
}
