export { useRoomcast, type Roomcast, type RoomcastBackend, type RoomcastHandle } from "./backend/install.js";
export type { RoomcastOptions } from "./backend/options.js";
export { createAdapter, type AdapterOptions } from "./cluster.js";
export { Emitter, type EmitterOptions } from "./emitter.js";
export { RoomcastError } from "./errors.js";
export type { NodesOptions } from "./nodes.js";
