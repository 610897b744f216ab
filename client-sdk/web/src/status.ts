import type { Connection } from "./connection.js";
import type { RoomcastError } from "./errors.js";
import { request } from "./request.js";
import { Scope } from "./scope.js";

/** Returns a function that sets the status. The newest value wins, and every new session gets it. */
export function statusSetter(connection: Connection): (status: unknown) => void {
  let accepted: unknown = null;
  let sending: Scope | undefined;

  const set = (status: unknown) => {
    sending?.end();
    const scope = (sending = new Scope(connection.scope));
    const acknowledged = () => {
      accepted = status;
      scope.end();
    };
    request(connection, scope, "status", [status], { acknowledged }).catch((error: RoomcastError) => {
      if (scope.reason) return;
      scope.end();
      connection.report(error);
    });
  };
  connection.observers.add({ connected: ({ recovered }) => !recovered && sending?.reason && accepted !== null && set(accepted) });
  return set;
}
