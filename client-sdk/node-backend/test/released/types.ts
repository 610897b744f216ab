// Uses every type of the released versions b9a3b6e, 4845316 and 6f87ef0. `npm run lint` checks that this program still compiles.
import { Server } from "socket.io";
import {
  createAdapter, Emitter, useRoomcast, type AdapterOptions, type NodesOptions, type Roomcast, type RoomcastOptions,
  RoomcastError, type EmitterOptions, type RoomcastBackend, type RoomcastHandle,
} from "../../dist/esm/index.js";

const nodes: NodesOptions = { nodes: ["127.0.0.1:4001"], token: undefined, ca: Buffer.alloc(0) };
const backend: RoomcastOptions = { ...nodes, name: "chat", adopt: true, clients: "http://127.0.0.1:3000", namespaces: ["/game-*"] };
const adapter: AdapterOptions = { ...nodes, channel: "/chat", heartbeatInterval: 1000, heartbeatTimeout: 2000 };

const mock: Roomcast = { ready: () => Promise.resolve() };
for (const roomcast of [mock, useRoomcast(new Server(), backend)]) await roomcast.ready();
new Server().adapter(createAdapter(adapter));

const emitter = new Emitter<{ line: (text: string) => void }>(nodes, "/chat");
emitter.of("/").to("a").in(["b"]).except("c").volatile.emit("line", "hello");
emitter.socketsJoin("a");
emitter.socketsLeave(["a"]);
emitter.disconnectSockets(true);
await emitter.flush();
await emitter.close();

// Since 4845316.
const onError = ({ code, event }: RoomcastError) => { console.error(code, event); };
onError(new RoomcastError("too_large", "it has 2 MB", "line"));
const emitting: EmitterOptions = { ...nodes, onError, channel: false, queueBytesMax: 1024 };
await new Emitter(emitting).close();
new Server().adapter(createAdapter({ ...adapter, onError, bridge: true, queueBytesMax: 1024 }));

const fullMock: RoomcastBackend = { ...mock, flush: () => Promise.resolve(), joinAfter: () => Promise.resolve({ complete: true }) };
for (const roomcast of [fullMock, useRoomcast(new Server(), { ...backend, onError, bridge: true, channel: "/chat" })]) await roomcast.flush();

for (const flush of [useRoomcast(new Server(), backend).flush, emitter.flush.bind(emitter)]) await Promise.resolve(1).then(flush);

// Since 6f87ef0.
const handleMock: RoomcastHandle = { ...fullMock, waitUntil: (work) => Promise.resolve(work) };
for (const roomcast of [handleMock, useRoomcast(new Server(), { ...backend, waitForListen: true, gracePeriodMs: 1000 })]) {
  (await roomcast.waitUntil(Promise.resolve(1))).toFixed();
}
new RoomcastError("rate_limited", "too many events", "line", 100).retryAfterMs?.toFixed();
