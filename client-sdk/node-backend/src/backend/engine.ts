import { EventEmitter } from "node:events";
import type { ServerOptions } from "socket.io";
import type { EngineMiddleware } from "../internals.js";
import { warn } from "../nodes.js";
import type { Connection } from "./connection.js";

/** The events of Engine.IO that concern HTTP responses, which the nodes write. */
const UNSUPPORTED = new Set<unknown>(["initial_headers", "headers", "connection_error"]);

/** What `io.engine` offers while the nodes hold the connections. */
export class Engine extends EventEmitter {
  readonly clients: Record<string, Connection> = {};
  clientsCount = 0;
  readonly opts: Partial<ServerOptions> = {};
  readonly middlewares: EngineMiddleware[] = [];

  constructor(readonly close: () => void) {
    super();
    this.on("newListener", (name: string) => {
      if (UNSUPPORTED.has(name)) warn(`roomcast: io.engine does not emit "${name}", because the nodes respond to the clients' requests`);
    });
  }

  use(middleware: EngineMiddleware): void {
    this.middlewares.push(middleware);
  }

  add(connection: Connection): void {
    this.clients[connection.id] = connection;
    this.clientsCount++;
    connection.once("close", () => {
      Reflect.deleteProperty(this.clients, connection.id);
      this.clientsCount--;
    });
    this.emit("connection", connection);
  }
}
