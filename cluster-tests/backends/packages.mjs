// The npm packages of these tests are those of the Node.js package.
import { createRequire } from "node:module";

const require = createRequire(new URL("../../client-sdk/node-backend/", import.meta.url));

export const { Server } = require("socket.io");
export const { io } = require("socket.io-client");
export const { createAdapter, Emitter, useRoomcast } = require("@roomcast/backend");
