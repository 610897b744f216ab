// The retries after the server has withdrawn a permission. The cause can be a mistake in the cluster's document, which the operator
// then corrects. The client cannot tell that from an intended change, so it retries ever more rarely, and then stops.

import { RoomcastError } from "./errors.js";
import { backoff, type Scope } from "./scope.js";

const DELAY_MS_MIN = 1000;
/** The longest time for which a page stays silent after the correction. */
const DELAY_MS_MAX = 180_000;
/** Enough to notice and correct a mistake. A user who stays excluded causes about 20 rejections in this time. */
const RETRYING_MS = 1_800_000;

export class Withdrawal {
  readonly #start = performance.now();
  /** The error that the application sees meanwhile. */
  readonly error: RoomcastError;

  constructor({ code, message, cause }: RoomcastError) {
    this.error = Object.assign(new RoomcastError(code, `${message}. The client keeps trying.`, cause), { retrying: true });
  }

  /** Waits for the next attempt, or throws the latest rejection. The delay depends only on the time, so reconnects do not lengthen it. */
  async wait(scope: Scope, rejection: RoomcastError): Promise<void> {
    const age = performance.now() - this.#start;
    if (age > RETRYING_MS) throw rejection;
    await scope.sleep(backoff(0, Math.max(age, DELAY_MS_MIN), DELAY_MS_MAX));
  }
}
