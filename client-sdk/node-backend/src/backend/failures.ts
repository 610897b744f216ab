// Makes a client retry after an exception in `io.use` or in a `connection` handler. As in Socket.IO, the exception stays
// uncaught, so this matters for a process that survives it.
import { types } from "node:util";
import type { Namespace, Socket } from "socket.io";
import { Kind } from "./channel.js";
import { Connection, RETRY } from "./connection.js";
import { keepQuiet } from "./quiet.js";

/** `listener` is the original function of a `once` wrapper. */
type Handler = ((...args: unknown[]) => unknown) & { listener?: unknown };

/** Returns a view of the namespace, on which Socket.IO can run the middlewares for one client. */
export function withWatchedMiddlewares(nsp: Namespace, connection: Connection): Namespace {
  const value = (nsp as unknown as { _fns: Handler[] })._fns.map((middleware) => (...args: unknown[]) => {
    call(middleware, undefined, args, (hasFailed) => { if (hasFailed) connection.decide?.(RETRY); });
  });
  return Object.create(nsp, { _fns: { value } }) as Namespace;
}

export function watchConnectionHandlers(nsp: Namespace): void {
  const inherited = Object.getPrototypeOf(nsp) as { emitReserved: Handler };
  const emitReserved = (name: string, ...args: unknown[]) => {
    const connection: unknown = (args[0] as Socket | undefined)?.conn;
    if (!(connection instanceof Connection)) return inherited.emitReserved.call(nsp, name, ...args);
    for (const handler of nsp.rawListeners(name) as Handler[]) {
      const end = connection.handlers.connecting.start();
      call(handler, nsp, args, (hasFailed) => {
        end();
        if (hasFailed && connection.isConnected) connection.channel?.push(Kind.RECONNECT);
      });
    }
    return true;
  };
  Object.assign(nsp, { emitReserved });
}

/** Calls a handler, and then `ended`. Only an `async` function is awaited, because no other code holds its promise. */
function call(handler: Handler, self: unknown, args: unknown[], ended: (hasFailed: boolean) => void): void {
  const fail = (error: unknown) => {
    ended(true);
    throw error;
  };
  try {
    const result = handler.apply(self, args);
    if (types.isAsyncFunction(handler.listener ?? handler)) void Promise.resolve(keepQuiet(result)).then(() => { ended(false); }, fail);
    else ended(false);
  } catch (error) {
    fail(error);
  }
}
