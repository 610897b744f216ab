// Ports and a TCP load balancer on loopback.
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";

const listen = async (server, port) => {
  await once(server.listen(port, "127.0.0.1").unref(), "listening");
  return server.address().port;
};

/** Returns 19 ports that stay free while a process restarts. The blocks are those of cluster-tests/src/ports.rs. */
export async function claimPorts() {
  for (let attempt = 0; attempt < 100; attempt++) {
    const base = 11_000 + 20 * randomInt(900), ports = Array.from({ length: 19 }, (_, i) => base + 1 + i);
    try {
      await listen(createServer(), base);
      for (const port of ports) {
        const probe = createServer();
        await listen(probe, port);
        await once(probe.close(), "close");
      }
      return ports;
    } catch {
      // Another process has this block.
    }
  }
  throw new Error("no free block of ports");
}

/** Forwards each connection to the port that `choose` returns, with a delay in both directions. */
export async function loadBalancer(choose, delayMs = 0) {
  const balancer = { port: 0, lastTarget: 0 };
  const options = { noDelay: true, allowHalfOpen: true };
  balancer.port = await listen(createServer(options, (near) => {
    const far = connect({ ...options, port: balancer.lastTarget = choose(), host: "127.0.0.1" });
    for (const [from, to] of [[near, far], [far, near]]) {
      const end = () => setTimeout(() => to.end(), delayMs);
      from.unref().on("data", (data) => setTimeout(() => to.write(data), delayMs)).on("end", end).on("error", end);
    }
  }), 0);
  return balancer;
}
