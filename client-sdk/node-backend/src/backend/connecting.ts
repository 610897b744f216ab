// Observes the middlewares and `connection` handlers of a namespace. As in Socket.IO, their exceptions stay uncaught.
import { types } from "node:util";
import type { Namespace, Socket } from "socket.io";
import { Connection, RETRY } from "./connection.js";
import { keepQuiet } from "./quiet.js";

/** `listener` is the original function of a `once` wrapper. */
type Handler = ((...args: unknown[]) => unknown) & { listener?: unknown };

/** Returns a view of the namespace, on which Socket.IO can run the middlewares for one client. An exception makes that client retry. */
export function withWatchedMiddlewares(nsp: Namespace, connection: Connection): Namespace {
  const value = (nsp as unknown as { _fns: Handler[] })._fns.map((middleware) => (...args: unknown[]) => {
    call(middleware, undefined, args, (hasFailed) => { if (hasFailed) connection.decide?.(RETRY); });
  });
  return Object.create(nsp, { _fns: { value } }) as Namespace;
}

/** Lets `io.close()` wait for `async` handlers, and keeps them quiet during an adoption. */
export function watchConnectionHandlers(nsp: Namespace): void {
  const inherited = Object.getPrototypeOf(nsp) as { emitReserved: Handler };
  const emitReserved = (name: string, ...args: unknown[]) => {
    const connection: unknown = (args[0] as Socket | undefined)?.conn;
    if (!(connection instanceof Connection)) return inherited.emitReserved.call(nsp, name, ...args);
    for (const handler of nsp.rawListeners(name) as Handler[]) call(handler, nsp, args, connection.handlers.connecting.start());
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
