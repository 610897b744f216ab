import { ServerResponse, type IncomingMessage } from "node:http";
import { inspect } from "node:util";
import type { Server, ServerOptions } from "socket.io";
import { RoomcastError } from "../errors.js";
import type { Event__Output } from "../protocol/roomcast/v1/Event.js";
import { warnOfOptions } from "./options.js";
import type { HandshakeRequest } from "./request.js";

/** The argument of `io.engine.use`. */
export type EngineMiddleware = (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => void;

/** The parts of an engine that can reject a client. */
export interface GuardedEngine {
  middlewares?: readonly EngineMiddleware[];
  opts?: Partial<ServerOptions>;
}

/** Engine.IO's default for `maxHttpBufferSize`. Without another value, only the nodes' limit applies. */
const DEFAULT_BYTES_MAX = 1e6;

/** What Engine.IO tells a client when a middleware fails. The error itself can name hosts or credentials. */
const MIDDLEWARE_FAILED = "Bad request";

/** A reason that is meant for the client. */
class Rejection {
  constructor(readonly message: string) {}
}

/** Enforces the server options that keep clients out. */
export class Guards {
  /** The server's `maxHttpBufferSize`, if it has set one. */
  bytesMax: number | undefined;
  private readonly engines: GuardedEngine[] = [];

  constructor(private readonly io: Server, private readonly own: GuardedEngine, private readonly report: (error: RoomcastError) => void) {
    this.add({ opts: io._opts });
  }

  /** Adds an engine that would have served the clients. */
  add(engine: GuardedEngine): void {
    this.engines.push(engine);
    const { maxHttpBufferSize = DEFAULT_BYTES_MAX } = engine.opts ?? {};
    if (maxHttpBufferSize !== DEFAULT_BYTES_MAX) this.bytesMax = maxHttpBufferSize;
    warnOfOptions(engine.opts ?? {});
  }

  get count(): number {
    return new Set([...this.engines, this.own].flatMap(({ middlewares = [], opts }) => [...middlewares, opts?.allowRequest])).size;
  }

  isTooLarge({ name, args, attachments }: Event__Output): boolean {
    const { bytesMax } = this;
    return bytesMax !== undefined && (name.length + Buffer.byteLength(args) > bytesMax || attachments.some(({ length }) => length > bytesMax));
  }

  /** Runs the guards in the order of Engine.IO. Returns the reason for a rejection. */
  async check(request: HandshakeRequest): Promise<string | undefined> {
    const engines = [...this.engines, this.own], middlewares = engines.flatMap((engine) => engine.middlewares ?? []);
    // An engine has its own CORS middleware.
    const { _corsMiddleware: cors } = this.io as unknown as { _corsMiddleware?: EngineMiddleware };
    if (cors && this.engines.length === 1) middlewares.unshift(cors);
    if (request.isPolling && engines.some(({ opts }) => opts?.cors)) middlewares.push(checkOrigin);
    for (const allowRequest of new Set(engines.flatMap(({ opts }) => opts?.allowRequest ?? []))) {
      middlewares.push((_, __, next) => {
        allowRequest(request, (message, success) => { next(success ? undefined : new Rejection(typeof message === "string" ? message : "Forbidden")); });
      });
    }
    let response: ServerResponse | undefined;
    for (const middleware of middlewares) {
      const error = await run(middleware, request, response ??= new ServerResponse(request));
      if (error === undefined || error === null) continue;
      if (error instanceof Rejection) return error.message;
      const text = inspect(error instanceof Error ? error.message : error);
      this.report(Object.assign(new RoomcastError("forbidden", `a client is rejected, because an engine middleware failed: ${text}`), { cause: error }));
      return MIDDLEWARE_FAILED;
    }
    return undefined;
  }
}

/** Rejects a long-polling client whose browser would have blocked the response. Browsers do not apply CORS to WebSocket. */
const checkOrigin: EngineMiddleware = ({ headers: { origin, host = "" } }, response, next) => {
  const allowed = response.getHeader("access-control-allow-origin");
  next(origin === undefined || origin.endsWith(`//${host}`) || allowed === "*" || allowed === origin ? undefined : new Rejection("Origin not allowed"));
};

/** Resolves to the error that a middleware passes on or throws. */
function run(middleware: EngineMiddleware, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  return new Promise((resolve) => {
    // A middleware can also reject a client by responding to it.
    response.end = () => {
      resolve(new Rejection("refused by a middleware of the engine"));
      return response;
    };
    middleware(request, response, resolve);
  }).catch((error: unknown) => error ?? "an exception without a value");
}
