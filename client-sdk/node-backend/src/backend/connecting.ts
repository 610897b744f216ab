// Observes the middlewares and `connection` handlers of a namespace. As in Socket.IO, their exceptions stay uncaught.
import { types } from "node:util";
import type { Namespace, Socket } from "socket.io";
import { interceptReservedEvents, middlewaresOf } from "../internals.js";
import { Connection, RETRY } from "./connection.js";
import { keepQuiet } from "./quiet.js";

/** `listener` is the original function of a `once` wrapper. */
type Handler = ((...args: unknown[]) => unknown) & { listener?: unknown };

/** Returns the namespace's middlewares for one client. An exception makes that client retry. */
export function watchedMiddlewares(nsp: Namespace, connection: Connection): Handler[] {
  return middlewaresOf(nsp).map((middleware) => (...args: unknown[]) => {
    call(middleware, undefined, args, (hasFailed) => { if (hasFailed) connection.decide?.(RETRY); });
  });
}

/** Lets `io.close()` wait for asynchronous handlers, and keeps `async` ones quiet during an adoption. */
export function watchConnectionHandlers(nsp: Namespace): void {
  interceptReservedEvents(nsp, (name, args) => {
    const connection: unknown = (args[0] as Socket | undefined)?.conn;
    if (!(connection instanceof Connection)) return false;
    const { connecting } = connection.handlers;
    for (const handler of nsp.rawListeners(name) as Handler[]) connecting.observe(call(handler, nsp, args, connecting.start()));
    return true;
  });
}

/** Calls a handler, and then `ended`. Only an `async` function is awaited. The result of any other function is returned. */
function call(handler: Handler, self: unknown, args: unknown[], ended: (hasFailed: boolean) => void): unknown {
  const fail = (error: unknown) => {
    ended(true);
    throw error;
  };
  try {
    const result = handler.apply(self, args);
    if (!types.isAsyncFunction(handler.listener ?? handler)) {
      ended(false);
      return result;
    }
    void Promise.resolve(keepQuiet(result)).then(() => { ended(false); }, fail);
  } catch (error) {
    fail(error);
  }
  return undefined;
}
