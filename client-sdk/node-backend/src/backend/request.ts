import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { withQuery } from "../internals.js";
import type { Handshake__Output } from "../protocol/roomcast/v1/Handshake.js";

/** The first request of a client's connection, as the node has told it: for middlewares that read headers. */
export type HandshakeRequest = IncomingMessage & { transportName: string; isPolling: boolean };

export function requestOf(handshake: Handshake__Output | null, path: string, isWebSocket: boolean): HandshakeRequest {
  // The nodes keep these two to themselves.
  const query: Record<string, string> = { EIO: "4", transport: isWebSocket ? "websocket" : "polling" };
  for (const { name, value } of handshake?.query ?? []) query[name] = value;
  const socket = new Socket();
  const request = new IncomingMessage(socket);
  for (const { name, value } of handshake?.headers ?? []) {
    request.rawHeaders.push(name, value);
    const earlier = request.headers[name];
    request.headers[name] = earlier === undefined ? value : `${String(earlier)}${name === "cookie" ? "; " : ", "}${value}`;
  }
  const remote = handshake?.remote ?? "";
  Object.defineProperties(socket, {
    remoteAddress: { value: remote.replace(/:\d+$/, "").replace(/^\[|\]$/g, "") },
    remotePort: { value: Number(/\d+$/.exec(remote)?.[0] ?? 0) },
    // The first value is the client's own scheme. Some proxies report `wss`.
    encrypted: { value: /^(https|wss)\s*(,|$)/i.test(String(request.headers["x-forwarded-proto"])) },
  });
  request.method = "GET";
  request.url = `${path}/?${new URLSearchParams(query).toString()}`;
  request.complete = true;
  return Object.assign(withQuery(request, query), { transportName: query.transport ?? "polling", isPolling: !isWebSocket });
}
