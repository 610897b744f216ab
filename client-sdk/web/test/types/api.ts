// What the declarations in dist/ accept and reject. This file is only compiled.
import { Client, type RoomcastError, type RoomEvent, type RoomState } from "@roomcast/client";
import { useConnection, usePresence, useRoom, useSubscription } from "@roomcast/client/react";
import type { Readable } from "svelte/store";

type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
/** `typeOf(value).is<Type>(true)` compiles only for the exact type, so `any` does not pass. */
declare function typeOf<Actual>(value: Actual): { is<Expected>(proof: Equal<Actual, Expected>): void };

interface Events {
  chat: { text: string };
  count: number;
  typing: undefined;
  ping: void;
}
interface Profile {
  name: string;
}
type Event = RoomEvent<Events, Profile>;
const onGap = () => {};

const client = new Client<Events, Profile, "busy" | "free">("/", {
  getToken: ({ room, signal }) => fetch(`/token?room=${room}`, { signal }).then((response) => response.text()),
  storage: sessionStorage,
  validate: ({ data }) => (typeOf(data).is<unknown>(true), true),
  onEvent: (event) => typeOf(event).is<Event>(true),
});
// @ts-expect-error A response is not a token.
new Client("/", { getToken: () => fetch("/token") });
// @ts-expect-error The client controls reconnection.
new Client("/", { socket: { reconnection: false } });
// @ts-expect-error The storage must be synchronous.
new Client("/", { storage: { getItem: async () => "", setItem() {} } });

typeOf(await client.publish(["a", "b"] as const, "chat", { text: "" }, { key: "k" })).is<{ id: string }>(true);
client.publish("a", "ping");
client.signal("a", "typing");
new Client("/").publish("a", "anything", 1);
// @ts-expect-error The name is not declared.
client.publish("a", "other", 1);
// @ts-expect-error The data belongs to another event.
client.publish("a", "chat", 1);
// @ts-expect-error The data is missing.
client.publish("a", "chat");
// @ts-expect-error A signal has the declared data too.
client.signal("a", "count", "1");
client.setStatus(null);
// @ts-expect-error The status is not declared.
client.setStatus("other");
typeOf(await client.call("order", 1)).is<unknown>(true);

const subscription = client.subscribe("a", {
  onGap: ({ rooms }) => typeOf(rooms).is<readonly string[]>(true),
  onError: (error) => typeOf(error).is<RoomcastError>(true),
  onEvent({ name, data, sender }) {
    if (name === "count") typeOf(data).is<number>(true);
    if (name === "chat") typeOf(data.text).is<string>(true);
    typeOf(sender?.data).is<Profile | null | undefined>(true);
    // @ts-expect-error The name must be tested first.
    return data.text;
  },
});
typeOf((await subscription.loadOlder()).events).is<readonly Event[]>(true);
// @ts-expect-error A gap must be handled.
client.subscribe("a", { onEvent() {} });
// @ts-expect-error A state is immutable.
client.room("a").get().events.pop();
export const readable: Readable<RoomState<Events, Profile>> = client.room("a");

typeOf(useRoom(client, null).events).is<readonly Event[]>(true);
typeOf(useRoom(client, "a").events.filter((event) => event.name === "count")[0].data).is<number>(true);
typeOf(usePresence(client, "a").users[0].status).is<"busy" | "free" | undefined>(true);
typeOf(usePresence(client, undefined).members[0].data).is<Profile | null>(true);
typeOf(useConnection(client).error).is<RoomcastError | undefined>(true);
useSubscription(client, "a", { onGap, onEvent: (event) => typeOf(event).is<Event>(true) });
// @ts-expect-error A gap must be handled.
useSubscription(client, "a", { onEvent() {} });
// @ts-expect-error A handler cannot change the client's events.
useSubscription(client, "a", { onGap, onEvent: (event: RoomEvent<{ other: string }>) => event });
