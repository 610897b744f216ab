import type { IncomingMessage, ServerResponse } from "node:http";
import type { Server as Listener } from "node:net";
import type { Duplex } from "node:stream";
import { guardsOf } from "../internals.js";
import type { Upstream } from "./upstream.js";

/** An engine that listens at the application's own HTTP server. */
export interface ListeningEngine {
  handleRequest: (request: IncomingMessage, response: ServerResponse) => void;
  handleUpgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => void;
}

const NOWHERE = "Clients connect to Roomcast's client port. To reach it by this server, name it in the option `clients`.\n";

/** The way from the application's own server to the nodes' client port, in place of an engine that listens there. */
export class Passage {
  private readonly open = new Set<{ destroy: () => void }>();
  private wasClosed = false;

  constructor(engine: ListeningEngine, to: Upstream | undefined, private readonly listener: Listener | undefined) {
    const { opts, middlewares } = guardsOf(engine), handle = engine.handleRequest.bind(engine), [cors] = opts.cors ? middlewares : [];
    engine.handleRequest = (request, response) => {
      if (!to) response.writeHead(503, { "content-type": "text/plain" }).end(NOWHERE);
      else if (this.isClosed) response.destroy();
      // Without a query this is not a client's request, and Engine.IO rejects it.
      else if (!request.url?.includes("?")) handle(request, response);
      else if (!cors) this.pass(to, request, response, false);
      else cors(request, response, (error) => {
        if (error) response.writeHead(400).end();
        else this.pass(to, request, response, true);
      });
    };
    engine.handleUpgrade = (request, socket, head) => {
      if (to && !this.isClosed) this.upgrade(to, request, socket, head);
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
  private pass(to: Upstream, request: IncomingMessage, response: ServerResponse, hasCors: boolean): void {
    const { method, url } = request;
    const passed = to.request({ method, path: url, headers: headersOf(request) }, (answer) => {
      const headers = Object.entries(answer.headers).filter(([name]) => !hasCors || !name.startsWith("access-control-"));
      response.writeHead(answer.statusCode ?? 502, Object.fromEntries(headers));
      answer.pipe(response);
    });
    this.open.add(response);
    passed.on("error", (error) => {
      // The end of the response destroys the request.
      if (!this.open.has(response)) return;
      to.failed(error);
      if (response.headersSent) response.destroy();
      else response.writeHead(502).end();
    });
    response.on("close", () => {
      this.open.delete(response);
      passed.destroy();
    });
    request.pipe(passed);
  }

  private upgrade(to: Upstream, request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const node = to.connect(() => {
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
    const failed = (error = new Error("the connection was closed without a response")) => {
      if (this.open.has(socket) && !node.bytesRead && !socket.readableEnded) to.failed(error);
      end();
    };
    node.on("error", failed).on("end", () => { if (!node.bytesRead) failed(); });
    for (const side of [node, socket]) side.on("error", end).on("close", end);
  }
}

function headersOf({ headers, socket }: IncomingMessage): IncomingMessage["headers"] {
  const earlier = headers["x-forwarded-for"];
  const address = socket.remoteAddress ?? "";
  // A node with TLS would otherwise report a client of a plain HTTP server as secure.
  const protocol = "encrypted" in socket ? "https" : "http";
  return { "x-forwarded-proto": protocol, ...headers, "x-forwarded-for": earlier === undefined ? address : `${String(earlier)}, ${address}` };
}
