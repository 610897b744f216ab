import { request as ask, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, type Server as Listener } from "node:net";
import type { Duplex } from "node:stream";
import { guardsOf } from "../internals.js";

/** An engine that listens at the application's own HTTP server. */
export interface ListeningEngine {
  handleRequest: (request: IncomingMessage, response: ServerResponse) => void;
  handleUpgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => void;
}

const NOWHERE = "Clients connect to Roomcast's client port. To reach it by this server, name it in the option `clients`.\n";

/** The way from the application's own server to the nodes' client port, in place of an engine that listens there. */
export class Passage {
  private readonly open = new Set<{ destroy: () => void }>();
  private readonly host: string;
  private readonly port: number;
  private wasClosed = false;

  constructor(engine: ListeningEngine, clients: string | undefined, private readonly listener: Listener | undefined) {
    const to = clients === undefined ? undefined : new URL(clients);
    this.host = to?.hostname ?? "";
    this.port = Number(to?.port ?? 80) || 80;
    const { opts, middlewares } = guardsOf(engine), handle = engine.handleRequest.bind(engine), [cors] = opts.cors ? middlewares : [];
    engine.handleRequest = (request, response) => {
      if (!to) response.writeHead(503, { "content-type": "text/plain" }).end(NOWHERE);
      else if (this.isClosed) response.destroy();
      // Without a query this is not a client's request, and Engine.IO rejects it.
      else if (!request.url?.includes("?")) handle(request, response);
      else if (!cors) this.pass(request, response, false);
      else cors(request, response, (error) => {
        if (error) response.writeHead(400).end();
        else this.pass(request, response, true);
      });
    };
    engine.handleUpgrade = (request, socket, head) => {
      if (to && !this.isClosed) this.upgrade(request, socket, head);
      else socket.end("HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\r\n");
    };
  }

  /** A keep-alive connection can still bring requests to a closed server, which would then never emit `close`. */
  private get isClosed(): boolean {
    return this.wasClosed && this.listener?.listening === false;
  }

  /** Ends what goes through: its clients connect anew. */
  close(): void {
    this.wasClosed = true;
    for (const one of this.open) one.destroy();
  }

  /** With `hasCors`, the server's own CORS headers replace those of the node. */
  private pass(request: IncomingMessage, response: ServerResponse, hasCors: boolean): void {
    const { method, url } = request;
    const to = { host: this.host, port: this.port, method, path: url, headers: headersOf(request) };
    const passed = ask(to, (answer) => {
      const headers = Object.entries(answer.headers).filter(([name]) => !hasCors || !name.startsWith("access-control-"));
      response.writeHead(answer.statusCode ?? 502, Object.fromEntries(headers));
      answer.pipe(response);
    });
    this.open.add(response);
    passed.on("error", () => {
      if (response.headersSent) response.destroy();
      else response.writeHead(502).end();
    });
    response.on("close", () => {
      this.open.delete(response);
      passed.destroy();
    });
    request.pipe(passed);
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const node = connect(this.port, this.host, () => {
      const headers = Object.entries(headersOf(request))
        .flatMap(([name, value]) => [value ?? []].flat().map((one) => `${name}: ${one}\r\n`));
      node.write(`GET ${request.url ?? "/"} HTTP/1.1\r\n${headers.join("")}\r\n`);
      node.write(head);
      socket.pipe(node).pipe(socket);
    });
    this.open.add(socket);
    const end = () => {
      this.open.delete(socket);
      socket.destroy();
      node.destroy();
    };
    for (const side of [node, socket]) side.on("error", end).on("close", end);
  }
}

function headersOf({ headers, socket }: IncomingMessage): IncomingMessage["headers"] {
  const earlier = headers["x-forwarded-for"];
  const address = socket.remoteAddress ?? "";
  return { ...headers, "x-forwarded-for": earlier === undefined ? address : `${String(earlier)}, ${address}` };
}
