import { ServerResponse, type IncomingMessage } from "node:http";
import { inspect } from "node:util";
import type { Server } from "socket.io";
import { RoomcastError } from "../errors.js";
import { corsOf, optionsOf, type EngineGuards, type EngineMiddleware } from "../internals.js";
import { RETRY, type Decision } from "./connection.js";
import { warnOfOptions } from "./options.js";
import type { HandshakeRequest } from "./request.js";

/** Engine.IO's default for `maxHttpBufferSize`. Without another value, only the nodes' limit applies. */
const DEFAULT_BYTES_MAX = 1e6;

/** Besides 5xx, the HTTP statuses that ask a client to try again. */
const TEMPORARY_STATUSES = new Set([408, 425, 429]);

/** A deliberate decision against a client. Any other error can name hosts or credentials, and stays in this process. */
class Rejection {
  constructor(readonly decision: Decision) {}
}

const reject = (message: string) => new Rejection({ message, about: "" });

/** Enforces the server options that keep clients out. */
export class Guards {
  /** The server's `maxHttpBufferSize`, if it has set one. */
  bytesMax: number | undefined;
  private readonly engines: EngineGuards[] = [];

  constructor(private readonly io: Server, private readonly own: EngineGuards, private readonly report: (error: RoomcastError) => void) {
    this.add({ middlewares: [], opts: optionsOf(io) });
  }

  /** Adds an engine that would have served the clients. */
  add(engine: EngineGuards): void {
    this.engines.push(engine);
    const { maxHttpBufferSize = DEFAULT_BYTES_MAX } = engine.opts;
    if (maxHttpBufferSize !== DEFAULT_BYTES_MAX) this.bytesMax = maxHttpBufferSize;
    warnOfOptions(engine.opts);
  }

  /** Runs the guards in the order of Engine.IO. Returns nothing if the client has passed them. */
  async check(request: HandshakeRequest): Promise<Decision | undefined> {
    const engines = [...this.engines, this.own], middlewares = engines.flatMap((engine) => engine.middlewares);
    // An engine has its own CORS middleware.
    const cors = corsOf(this.io);
    if (cors && this.engines.length === 1) middlewares.unshift(cors);
    if (request.isPolling && engines.some(({ opts }) => opts.cors)) middlewares.push(checkOrigin);
    for (const allowRequest of new Set(engines.flatMap(({ opts }) => opts.allowRequest ?? []))) {
      middlewares.push(asMiddleware(allowRequest));
    }
    let response: ServerResponse | undefined;
    for (const middleware of middlewares) {
      const error = await run(middleware, request, response ??= new ServerResponse(request));
      if (error === undefined || error === null) continue;
      if (error instanceof Rejection) return error.decision;
      const text = inspect(error instanceof Error ? error.message : error);
      this.report(Object.assign(new RoomcastError("unavailable", `a client must retry, because an engine middleware failed: ${text}`), { cause: error }));
      return RETRY;
    }
    return undefined;
  }
}

/** An error in place of the reason means that `allowRequest` could not decide. Sails converts exceptions to strings. */
function asMiddleware(allowRequest: (request: IncomingMessage, decide: (reason: unknown, success: boolean) => void) => unknown): EngineMiddleware {
  return (request, _, next) => allowRequest(request, (reason, success) => {
    if (success) next();
    else if (typeof reason === "string" ? /^\w*Error( \[\w+\])?: /.test(reason) : reason && typeof reason === "object") next(reason);
    else next(reject(typeof reason === "string" ? reason : "Forbidden"));
  });
}

/** Rejects a long-polling client whose browser would have blocked the response. Browsers do not apply CORS to WebSocket. */
const checkOrigin: EngineMiddleware = ({ headers: { origin, host = "" } }, response, next) => {
  const allowed = response.getHeader("access-control-allow-origin");
  next(origin === undefined || origin.endsWith(`//${host}`) || allowed === "*" || allowed === origin ? undefined : reject("Origin not allowed"));
};

/** Resolves to the error that a middleware passes on or throws. */
function run(middleware: EngineMiddleware, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  return new Promise((resolve, fail) => {
    let isDecided = false;
    const next = (error?: unknown) => {
      isDecided = true;
      resolve(error);
    };
    // A middleware can also reject a client by responding to it.
    response.end = () => {
      const isTemporary = response.statusCode >= 500 || TEMPORARY_STATUSES.has(response.statusCode);
      next(isTemporary ? new Rejection(RETRY) : reject("refused by a middleware of the engine"));
      return response;
    };
    const result = Promise.resolve(middleware(request, response, next));
    result.catch(fail);
    // An exception after the decision does not concern the client, and remains unhandled.
    void result.catch((error: unknown) => { if (isDecided) throw error; });
  }).catch((error: unknown) => error ?? "an exception without a value");
}
