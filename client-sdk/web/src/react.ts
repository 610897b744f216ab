"use client";
// The hooks subscribe only in effects, so rendering has no side effects. On the server, they return their empty states.

import { useEffect, useInsertionEffect, useMemo, useSyncExternalStore } from "react";
import type { Client } from "./client.js";
import { IDLE } from "./connection.js";
import { EMPTY_PRESENCE } from "./presence.js";
import { EMPTY_ROOM } from "./room.js";
import { ignore } from "./scope.js";
import type { ConnectionState, PresenceState, RoomOptions, Rooms, RoomState, RoomStore, Store, SubscribeOptions, Subscription } from "./types.js";

/** A subscription, with the key of its rooms and the latest options for them. */
interface Latest<Events, Data> {
  subscription?: Subscription<Events, Data>;
  key: string;
  options: SubscribeOptions<Events, Data>;
}

const subscribeToNothing = () => ignore;
const loadNothing = () => Promise.resolve();

function useStore<Value>(store: Store<Value> | undefined, empty: Value): Value {
  const getEmpty = () => empty;
  return useSyncExternalStore(store?.subscribe ?? subscribeToNothing, store?.get ?? getEmpty, getEmpty);
}

/** Is equal for equal sets of rooms, so that a new array does not subscribe again. */
const keyOf = (rooms: Rooms | null | undefined) => JSON.stringify([rooms].flat().sort());

/** Returns the events and signals of the rooms. Without a room, it does nothing. */
export function useRoom<Events, Data, Status>(
  client: Client<Events, Data, Status>,
  rooms: Rooms | null | undefined,
  { last, eventsMax }: RoomOptions = {},
): RoomState<Events, Data> & Pick<RoomStore, "loadOlder"> {
  const store = useMemo(() => (rooms?.length ? client.room(rooms, { last, eventsMax }) : undefined), [client, keyOf(rooms), last, eventsMax]);
  const state = useStore<RoomState<Events, Data>>(store, EMPTY_ROOM);
  return useMemo(() => ({ ...state, loadOlder: store?.loadOlder ?? loadNothing }), [state, store]);
}

/** Joins the room, and returns its members. Without a room, it does nothing. */
export function usePresence<Events, Data, Status>(client: Client<Events, Data, Status>, room: string | null | undefined): PresenceState<Data, Status> {
  return useStore(useMemo(() => (room ? client.presence(room) : undefined), [client, room]), EMPTY_PRESENCE);
}

export function useConnection<Events, Data, Status>(client: Client<Events, Data, Status>): ConnectionState {
  return useStore(client.state, IDLE);
}

/**
 * Calls the handlers of the latest render while the component is mounted. Without a room, it does nothing.
 * If the list of rooms changes, the rooms that remain miss no event.
 */
export function useSubscription<Events, Data, Status>(
  client: Client<Events, Data, Status>,
  rooms: Rooms | null | undefined,
  options: SubscribeOptions<Events, Data>,
): void {
  const { last, persist } = options;
  const key = keyOf(rooms);
  const latest = useMemo<Latest<Events, Data>>(() => ({ options, key }), [client, !rooms?.length, last, persist]);
  // A late event of the previous rooms must not reach the handlers of the next ones.
  useInsertionEffect(() => {
    if (latest.key === key) latest.options = options;
  });
  useEffect(() => {
    Object.assign(latest, { options, key });
    if (rooms?.length) latest.subscription?.setRooms(rooms);
  }, [latest, key]);
  useEffect(() => {
    if (!rooms?.length) return undefined;
    const subscription = (latest.subscription = client.subscribe(rooms, {
      last,
      persist,
      onEvent: options.onEvent && ((event) => latest.options.onEvent(event)),
      onGap: options.onGap && ((gap) => latest.options.onGap(gap)),
      onDelete: (deletion) => latest.options.onDelete?.(deletion),
      onSignal: (signal) => latest.options.onSignal?.(signal),
      onResume: () => latest.options.onResume?.(),
      onError: options.onError && ((error) => latest.options.onError?.(error)),
    }));
    return subscription.unsubscribe;
  }, [latest]);
}
