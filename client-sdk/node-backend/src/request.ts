import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import type { Handshake__Output } from "./protocol/roomcast/v1/Handshake.js";

/** The first request of a client's connection, as the node has told it: for middlewares that read headers. */
export type HandshakeRequest = IncomingMessage & { _query: Record<string, string> };

export function requestOf(handshake: Handshake__Output | null | undefined): HandshakeRequest {
  // The nodes keep these two to themselves.
  const query: Record<string, string> = { EIO: "4", transport: "polling" };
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
    encrypted: { value: request.headers["x-forwarded-proto"] === "https" },
  });
  request.method = "GET";
  request.url = `/socket.io/?${new URLSearchParams(query).toString()}`;
  request.complete = true;
  return Object.assign(request, { _query: query });
}

/** What `io.engine.use` takes. */
export type EngineMiddleware = (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => void;

/** The server option `allowRequest`. */
export type AllowRequest = (request: IncomingMessage, decide: (message: string | null | undefined, success: boolean) => void) => void;

/** The parts of an engine that can reject a handshake. */
export interface Guards {
  middlewares?: readonly EngineMiddleware[];
  opts?: { allowRequest?: AllowRequest | undefined };
}

/** All guards in the order of Engine.IO: the middlewares, then `allowRequest`. */
export function middlewaresOf(engines: readonly Guards[]): EngineMiddleware[] {
  const checks = new Set(engines.flatMap(({ opts }) => opts?.allowRequest ?? []));
  const asMiddleware = (allowRequest: AllowRequest): EngineMiddleware => (request, _, next) => {
    allowRequest(request, (message, success) => { next(success ? undefined : message ?? "Forbidden"); });
  };
  return [...engines.flatMap(({ middlewares }) => middlewares ?? []), ...[...checks].map(asMiddleware)];
}

/** Runs them one after the other. They may keep what they like on the request; the response goes nowhere. */
export async function runMiddlewares(middlewares: readonly EngineMiddleware[], request: IncomingMessage): Promise<void> {
  if (!middlewares.length) return;
  const response = new ServerResponse(request);
  for (const middleware of middlewares) {
    await new Promise<void>((resolve, reject) => {
      // It has no connection, so this is how an answer in place of `next` shows.
      response.end = () => {
        reject(new Error("refused by a middleware of the engine"));
        return response;
      };
      middleware(request, response, (error) => {
        if (error === undefined || error === null) resolve();
        else reject(error instanceof Error ? error : new Error(typeof error === "string" ? error : "refused"));
      });
    });
  }
}
