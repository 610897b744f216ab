import type { Namespace, Server } from "socket.io";
import { Adapter, type ClusterAdapterOptions } from "socket.io-adapter";
import { bridged, type BridgeOptions } from "./bridge.js";
import { NamespaceAdapter } from "./cluster/adapter.js";
import type { BacklogOptions } from "./cluster/backlog.js";
import { Hub } from "./cluster/hub.js";
import { Emitter } from "./emitter.js";
import { awaitAdaptersInClose, checkInternals, optionsOf } from "./internals.js";
import { checkNodesOptions, type NodesOptions } from "./nodes.js";
import { ADAPTER_OPTIONS, checkChannel, checkCommonOptions } from "./options.js";
import { guardEmptyRooms } from "./rooms.js";

export interface AdapterOptions extends NodesOptions, BacklogOptions, BridgeOptions, ClusterAdapterOptions {
  /** The Roomcast namespace through which the servers of one application communicate. Each application needs its own. */
  channel: string;
}

/**
 * An adapter for servers that keep their own sockets: `io.adapter(createAdapter({ nodes, channel }))`. All broadcasts go
 * through Roomcast's log, so all clients receive them in one order. With `connectionStateRecovery`, sessions outlive their
 * server.
 *
 * - Emits, acknowledgements and disconnects wait for the earlier broadcasts to the same client. While the queue is full
 *   (`queueBytesMax`), an emit or acknowledgement that would have to wait closes its client's connection.
 * - Events above `event_bytes_max` are sent in parts, if that setting is at least 256 KiB. A session above it goes to
 *   `onError`, and so does an event that is circular or nested about 500 levels deep.
 * - A session is saved when it starts, when its rooms change, and at least every 30 seconds. The sessions of a killed server
 *   expire `maxDisconnectionDuration` after its first missing heartbeat.
 * - A session that ended with `disconnect()` cannot be recovered. If its server has not reported a disconnect, recovery waits
 *   one second for that report.
 * - `fetchSockets` never rejects. It waits up to `heartbeatTimeout` for a killed server. After its `timeout` (30 seconds by
 *   default), it returns the sockets found so far, and reports to `onError`.
 * - `onAnyOutgoing` listeners can see an older offset than the client receives.
 * - A starting server's clients wait until it has reached a node. In dynamic namespaces, this requires Socket.IO 4.8.
 * - `io.close()` waits for the last broadcasts, also with Socket.IO 4.7.
 */
export function createAdapter(options: AdapterOptions): typeof Adapter {
  checkChannel("createAdapter", options.channel);
  checkCommonOptions("createAdapter", options, ADAPTER_OPTIONS);
  checkNodesOptions(options);
  const { heartbeatInterval = 5000, heartbeatTimeout = 10_000 } = options;
  const settings = { ...options, heartbeatInterval, heartbeatTimeout };
  const hubs = new WeakMap<Server, Hub>();
  const hubOf = (nsp: Namespace) => {
    const { server } = nsp;
    let hub = hubs.get(server);
    if (hub) return hub;
    checkInternals("createAdapter", nsp, Adapter);
    awaitAdaptersInClose(server);
    guardEmptyRooms(nsp);
    hubs.set(server, hub = new Hub(settings, () => Boolean(optionsOf(server).connectionStateRecovery)));
    return hub;
  };
  const adapter = class extends NamespaceAdapter {
    constructor(nsp: Namespace) {
      super(nsp, hubOf(nsp));
    }
  };
  return options.bridge ? bridged(adapter, new Emitter({ ...options, channel: undefined })) : adapter;
}
