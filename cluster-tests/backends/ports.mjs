// Reserves ports on loopback.
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";

const listen = (server, port) => once(server.listen(port, "127.0.0.1").unref(), "listening");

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
