import type { Server } from "socket.io";
import { adapterOf } from "./adapter.js";
import { Application, type RoomcastOptions } from "./application.js";
import { patternOf } from "./pattern.js";
import { Passage, type ListeningEngine } from "./forward.js";
import type { Guards } from "./request.js";

export { createAdapter, type AdapterOptions } from "./cluster.js";
export { Emitter } from "./emitter.js";
export { RoomcastError } from "./errors.js";
export type { NodesOptions } from "./nodes.js";
export type { RoomcastOptions };

export interface Roomcast {
  /** Resolves when the nodes bring this process its clients. */
  ready: () => Promise<void>;
}

/**
 * Lets the clients of a Socket.IO server connect to Roomcast, while its handlers run here. Call it right after
 * `new Server()`, before the first `io.use`.
 */
export function useRoomcast(io: Server, options: RoomcastOptions): Roomcast {
  const encode = io.encoder.encode.bind(io.encoder) as (packet: object) => unknown[];
  if (encode({ type: 2, nsp: "/", data: ["a"] })[0] !== '2["a"]') {
    throw new Error("useRoomcast: leave out the server's option `parser`; how clients are spoken to is set at the nodes");
  }
  const application = new Application(io, options);
  const of = io.of.bind(io);
  io.of = ((name: Parameters<typeof of>[0], listener: Parameters<typeof of>[1]) => {
    if (typeof name !== "string") application.streams.serve(patternOf(name));
    return of(name, listener);
  }) as typeof io.of;
  const close = io.close.bind(io);
  const passages: Passage[] = [];
  io.close = (callback) => application.close(() => {
    for (const passage of passages.splice(0)) passage.close();
    return close(callback);
  });
  // An engine that listens itself would keep its clients in this process.
  const bind = io.bind.bind(io);
  io.bind = (engine) => {
    passages.push(new Passage(engine as ListeningEngine, options.clients));
    application.replacedEngines.add(engine as Guards);
    application.streams.open();
    return io;
  };
  const listening = io.engine as typeof io.engine | undefined;
  if (listening) io.bind(listening);
  io.adapter(adapterOf(application));
  bind(application.engine);
  return application;
}
