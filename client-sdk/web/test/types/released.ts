// Uses every export, option and field of 0.3.0 (6f87ef0). `npm run lint` checks that this program still compiles.
import type * as types from "@roomcast/client";
import { Client, RoomcastError } from "@roomcast/client";
import { useConnection, usePresence, useRoom, useSubscription } from "@roomcast/client/react";

const code: types.ErrorCode = "closed";
const error = new RoomcastError(code, "message", "cause");
const rooms: types.Rooms = ["a"];
const gap: types.Gap = { rooms };
const sender: types.Sender<string> = { id: "", identity: null, data: "" };
const named: types.NamedEvent<"n", number, string> = { name: "n", data: 1, args: [], id: "", at: 0, rooms, origin: "client", sender };
const events: types.RoomEvent<types.AnyEvents, string>[] = [named];
const member: types.Member<string, string> = { ...sender, state: "away", status: "" };
const user: types.User<string, string> = { ...member, sockets: [member] };
const storage: types.PositionStorage = { getItem: () => null, setItem() {} };
const options: types.ClientOptions = {
  getToken: async ({ room, signal }: types.TokenRequest) => (signal.aborted ? null : room),
  needsRoomToken: () => true, auth: {}, validate: () => true, onEvent() {}, onError() {}, storage, user: "", timeout: 1, socket: { path: "/" },
};
const subscribing: types.SubscribeOptions = { onEvent() {}, onGap() {}, onSignal() {}, onError() {}, last: 1, persist: "" };
const publishing: types.PublishOptions = { key: "", except: rooms, signal: AbortSignal.abort() };
const listing: types.RoomOptions = { last: 1, eventsMax: 1 };

const client = new Client<types.AnyEvents, unknown, string>("/", options);
const subscription: types.Subscription = client.subscribe(rooms, subscribing);
const room: types.RoomStore = client.room(rooms, listing);
const presence: types.Store<types.PresenceState> = client.presence("a");
client.connect();
client.setStatus("");
client.signal(rooms, "n", 1);
await Promise.all([subscription.ready, room.loadOlder(1), client.publish(rooms, "n", 1, publishing), client.call("n", 1, 2)]);
useSubscription(client, rooms, subscribing);
presence.subscribe(subscription.unsubscribe)();
client.close();

export const pages: types.Page[] = [await subscription.loadOlder(1), { events, more: true, complete: true }];
export const states: types.ConnectionState[] = [client.state.get(), useConnection(client), { status: "failed", id: "", error }];
export const status: "idle" | "connecting" | "connected" | "reconnecting" | "failed" = client.state.get().status;
export const rosters: types.PresenceState[] = [usePresence(client, "a"), { members: [member], users: [user], ready: true, error }];
export const lists: types.RoomState[] = [
  room.get(), useRoom(client, rooms, listing), { events, signals: events, ready: true, hasOlder: true, loadingOlder: true, gap, error },
];
