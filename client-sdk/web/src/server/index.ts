// The entry point `@roomcast/client/server`. It needs only `fetch` and Web Crypto, and no browser code imports it.

export { type ErrorCode, RoomcastError } from "../errors.js";
export type { AnyEvents, Deletion, Gap, Member, NamedEvent, RoomEvent, Rooms, Sender } from "../types.js";
export { Answers } from "./answers.js";
export { ServerClient } from "./client.js";
export { TokenSigner } from "./signer.js";
export type * from "./types.js";
