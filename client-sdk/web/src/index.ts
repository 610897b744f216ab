export { Client } from "./client.js";
export { type ErrorCode, RoomcastError } from "./errors.js";
export type * from "./types.js";
