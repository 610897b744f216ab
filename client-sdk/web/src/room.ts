import { checkCount, hasCode, type Report, type RoomcastError } from "./errors.js";
import { openFeed } from "./feed.js";
import type { Gate } from "./gate.js";
import type { Memberships } from "./membership.js";
import { Progress } from "./progress.js";
import { ignore, Scope } from "./scope.js";
import { createStore } from "./store.js";
import type { Deletion, Gap, RoomEvent, RoomOptions, RoomState, RoomStore, Sender } from "./types.js";

const EVENTS_MAX = 1000;
/** The list drops its oldest signal beyond this number. */
const SIGNALS_MAX = 100;
const SIGNAL_MS = 3000;

export const EMPTY_ROOM = { events: [], signals: [], ready: false, hasOlder: false, loadingOlder: false };

/** An event that the server has published on behalf of a user has no socket ID. */
const isSameSender = (a?: Sender, b?: Sender) => a && b && (b.id ? a.id === b.id : a.identity === b.identity);

/** Creates a store with the events and signals of a subscription. */
export function roomStore(gate: Gate, rooms: string[], options: RoomOptions, report: Report): RoomStore {
  const { last = 0, eventsMax = Math.max(last, EVENTS_MAX) } = options;
  checkCount("last", last, 0);
  checkCount("eventsMax", eventsMax, 1);
  const [store, set] = createStore<RoomState>(EMPTY_ROOM, report, start);
  const update = (fields: Partial<RoomState>, isDeferred?: boolean) => set({ ...store.get(), ...fields }, isDeferred);
  let started: Promise<void> | undefined;
  let loadOlder: RoomStore["loadOlder"] | undefined;
  let isProvisional = false;

  function start(listening: Scope): void {
    const scope = new Scope(listening);
    loadOlder = undefined;
    // The events outlast a failure, but not their user.
    scope.onEnd((error) => listening.reason ?? set({ ...EMPTY_ROOM, error }));
    started = scope.wait((resolve) => gate.enter(scope, (parts) => {
      scope.onEnd(parts.scope.onEnd(scope.end));
      isProvisional = gate.isProvisional;
      load(parts.memberships, scope);
      resolve();
    })).catch(ignore);
  }

  /** Fills the list from a new subscription. */
  function load(memberships: Memberships, parent: Scope): void {
    const scope = new Scope(parent);
    const progress = new Progress();
    const signals = new Map<string, [RoomEvent, Scope]>();
    let events: RoomEvent[] = [];
    let capacity = eventsMax;
    let isReady = false;
    let isLoading = false;
    /** The IDs of the events that were deleted while `isLoading`. A deletion can follow the feed's own check of the page. */
    const deleted = new Set<string>();

    const show = (fields?: Partial<RoomState>, isDeferred?: boolean) => {
      if (!isReady || scope.reason) return;
      // A page that is on its way must still meet the oldest event.
      if (!isLoading && events.length > capacity) {
        events = events.slice(-capacity);
        progress.oldest = events[0]?.id;
        feed.hasOlder = true;
      }
      update({ events, ready: true, hasOlder: feed.hasOlder, loadingOlder: isLoading, ...fields }, isDeferred);
    };
    const showSignals = () => update({ signals: [...signals.values()].map(([signal]) => signal) });

    const onEvent = (event: RoomEvent) => {
      if (isReady) events = [...events, event];
      else events.push(event);
      for (const [{ sender }, shown] of signals.values()) if (isSameSender(sender, event.sender)) shown.end();
      // A page of the history, or the replay of a recovered session.
      show({}, feed.isReading || event.at < memberships.connection.linkedAt);
    };
    const onDelete = ({ id }: Deletion) => {
      if (isLoading) deleted.add(id);
      const count = events.length;
      events = events.filter((event) => event.id !== id);
      if (events.length < count) show({}, true);
    };
    const onSignal = (signal: RoomEvent) => {
      const shown = new Scope(scope);
      const replaced = signals.get(signal.id) ?? (signals.size < SIGNALS_MAX ? undefined : [...signals.values()][0]);
      signals.set(signal.id, [signal, shown]);
      replaced?.[1].end();
      shown.after(SIGNAL_MS, shown.end);
      shown.onEnd(() => {
        if (signals.get(signal.id)?.[0] === signal && signals.delete(signal.id)) showSignals();
      });
      showSignals();
    };
    // A list with a hole would look complete, so it is replaced. A new list would have the same holes as a first one.
    const onGap = (gap: Gap) => {
      if (!isReady && !events.length) return update({ gap });
      load(memberships, parent);
      update({ gap, ready: false, loadingOlder: false });
      scope.end();
    };

    const onResume = () => {
      isReady = true;
      show({ error: undefined });
    };
    const stopped: Report = (error) => {
      isReady = false;
      // Until the list is ready again, `onEvent` changes this array, which the listeners must not see.
      events = [...events];
      // The events may belong to the organization that the user has signed out of.
      if (isProvisional && hasCode(error, "forbidden")) set({ ...EMPTY_ROOM, error });
      else update({ error, ready: false, hasOlder: false, loadingOlder: false });
    };

    const feed = openFeed(memberships, rooms, { last, onEvent, onDelete, onSignal, onGap, onResume }, progress, stopped);
    scope.onEnd(feed.scope.end);
    feed.scope.onEnd((error) => {
      if (scope.reason) return;
      scope.end();
      stopped(error);
    });
    feed.ready.then(onResume, ignore);

    loadOlder = async (count) => {
      if (isLoading) return;
      isLoading = true;
      show({ error: undefined });
      let result: Partial<RoomState> = {};
      try {
        const page = await feed.loadOlder(count);
        events = [...page.events.filter(({ id }) => !deleted.has(id)), ...events];
        capacity = Math.max(capacity + page.events.length, events.length);
        if (page.holes.length) result = { gap: { rooms: page.holes } };
      } catch (cause) {
        result = { error: cause as RoomcastError };
      }
      isLoading = false;
      deleted.clear();
      show(result);
    };
  }

  return { ...store, loadOlder: async (count) => (loadOlder ? loadOlder(count) : started?.then(() => loadOlder?.(count))) };
}
