import type { Namespace, Server } from "socket.io";
import type { Adapter, ClusterAdapterOptions } from "socket.io-adapter";
import { bridged, type BridgeOptions } from "./bridge.js";
import { NamespaceAdapter } from "./cluster/adapter.js";
import type { BacklogOptions } from "./cluster/backlog.js";
import { Hub } from "./cluster/hub.js";
import { DEFAULT_CHANNEL } from "./cluster/records.js";
import { Emitter } from "./emitter.js";
import type { NodesOptions } from "./nodes.js";

export interface AdapterOptions extends NodesOptions, BacklogOptions, BridgeOptions, ClusterAdapterOptions {
  /** The Roomcast namespace through which the servers of one application communicate. */
  channel?: string | undefined;
}

/**
 * An adapter for servers that keep their own sockets: `io.adapter(createAdapter({ nodes }))`. All broadcasts go through
 * Roomcast's log, so all clients receive them in one order. With `connectionStateRecovery`, sessions outlive their server.
 */
export function createAdapter(options: AdapterOptions): typeof Adapter {
  const { channel = DEFAULT_CHANNEL, heartbeatInterval = 5000, heartbeatTimeout = 10_000 } = options;
  const settings = { ...options, channel, heartbeatInterval, heartbeatTimeout };
  const hubs = new WeakMap<Server, Hub>();
  const hubOf = (server: Server) => {
    const hub = hubs.get(server) ?? new Hub(settings, () => Boolean(server._opts.connectionStateRecovery));
    hubs.set(server, hub);
    return hub;
  };
  const adapter = class extends NamespaceAdapter {
    constructor(nsp: Namespace) {
      super(nsp, hubOf(nsp.server));
    }
  };
  return options.bridge ? bridged(adapter, new Emitter({ ...options, channel: false })) : adapter;
}
