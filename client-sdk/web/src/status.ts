import type { Connection } from "./connection.js";
import type { RoomcastError } from "./errors.js";
import { request } from "./request.js";
import { Scope } from "./scope.js";
import { snapshot } from "./wire.js";

/** Returns a function that sets the status. The newest value wins, and every new session gets it. */
export function statusSetter(connection: Connection): (status: unknown) => void {
  let accepted: unknown = null;
  let acceptedAt = 0;
  let sending: Scope | undefined;

  /** A repeated status has its age, so that it does not replace a newer one of the user's other tabs. */
  const set = async (status: unknown, isRepeated?: boolean) => {
    const at = isRepeated ? acceptedAt : Date.now();
    sending?.end();
    const scope = (sending = new Scope(connection.scope));
    try {
      const [args] = snapshot([status]);
      const acknowledged = () => {
        [accepted] = args;
        acceptedAt = at;
        scope.end();
      };
      await request(connection, scope, "status", isRepeated ? [...args, { age_ms: Math.max(0, Date.now() - at) }] : args, { acknowledged });
    } catch (error) {
      if (scope.reason) return;
      scope.end();
      // The session may be new, and lack the previous status.
      if (status !== accepted && accepted !== null) void set(accepted, true);
      connection.report(error as RoomcastError);
    }
  };
  connection.observers.add({ connected: ({ recovered }) => !recovered && sending?.reason && accepted !== null && void set(accepted, true) });
  return (status) => void set(status);
}
