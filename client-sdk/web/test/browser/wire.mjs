// The framing that the DevTools protocol and WebDriver BiDi share.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import WebSocket from "ws";

export const WAIT_MS = 60_000;

export async function connect(url) {
  const socket = new WebSocket(url, { perMessageDeflate: false });
  await once(socket, "open");
  const events = new EventEmitter().setMaxListeners(0);
  socket.on("message", (text) => {
    const message = JSON.parse(text);
    events.emit(message.method ?? `${message.id}`, message.params ?? message);
  });
  const next = (name) => once(events, name, { signal: AbortSignal.timeout(WAIT_MS) });
  let lastId = 0;

  async function call(method, params = {}) {
    socket.send(JSON.stringify({ id: ++lastId, method, params }));
    const [{ result, error, message }] = await next(`${lastId}`);
    assert.equal(error, undefined, `${method}: ${message ?? error?.message}`);
    return result;
  }

  return { call, events, next };
}
