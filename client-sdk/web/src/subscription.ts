import { guard, type Report } from "./errors.js";
import { type Feed, openFeed } from "./feed.js";
import type { Gate } from "./gate.js";
import type { Parts } from "./parts.js";
import { Progress } from "./progress.js";
import { CLOSED, ignore, Scope } from "./scope.js";
import type { Rooms, SubscribeOptions, Subscription } from "./types.js";
import { roomList } from "./wire.js";

/** Runs one feed for each list of rooms. The feeds of one user share their progress. */
export function openSubscription(gate: Gate, rooms: Rooms, options: SubscribeOptions, report: Report): Subscription {
  const { onError } = options;
  let owner: Parts | undefined;
  let progress: Progress;
  let isUnsubscribed = false;
  let current = start(roomList(rooms));
  let ready = whenReady();

  function start(names: string[]) {
    const scope = new Scope();
    let parts: Parts | undefined;
    let feed: Feed | undefined;
    const failed: Report = (error) => {
      if (error === CLOSED) return;
      // The callback may use the subscription, which may not have been returned yet.
      if (onError) queueMicrotask(() => void guard("onError", () => onError(error), report));
      else if (!parts?.connection.scope.reason) report(error);
    };
    scope.onEnd(failed);
    const opened = scope.wait<Feed>((resolve) => gate.enter(scope, (entered) => {
      if (entered !== owner) progress = new Progress();
      owner = parts = entered;
      feed = openFeed(parts.memberships, names, options, progress, failed);
      resolve(feed);
      scope.onEnd(feed.scope.end);
      feed.scope.onEnd(scope.end);
    }));
    opened.catch(ignore);
    return { scope, opened, key: JSON.stringify(names), isRunning: () => !scope.reason && !feed?.isPaused() };
  }

  /** Waits for the latest list, even if that changes meanwhile. Nothing needs to await the result. */
  function whenReady(): Promise<void> {
    const awaited = current;
    const result = awaited.opened.then((feed) => feed.ready).catch((error: unknown) => {
      if (awaited === current) throw error;
      return whenReady();
    });
    result.catch(ignore);
    return result;
  }

  return {
    get ready() {
      return ready;
    },
    async loadOlder(count) {
      const { events, more, complete } = await (await current.opened).loadOlder(count);
      return { events, more, complete };
    },
    setRooms(next) {
      const [names, previous] = [roomList(next), current];
      if (isUnsubscribed || (previous.isRunning() && previous.key === JSON.stringify(names))) return;
      // In this order, the session does not leave the rooms that remain.
      current = start(names);
      previous.scope.end();
      ready = whenReady();
    },
    unsubscribe() {
      isUnsubscribed = true;
      current.scope.end();
    },
  };
}
