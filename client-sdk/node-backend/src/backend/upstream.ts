// The address in the option `clients`, and the connections to it.
import * as http from "node:http";
import * as https from "node:https";
import * as net from "node:net";
import * as tls from "node:tls";
import { report, RoomcastError } from "../errors.js";
import type { NodesOptions } from "../nodes.js";
import { invalidOption } from "../options.js";

const HOST = String.raw`(?:[\w.-]+|\[[\da-f:.]+\])`;
/** `URL` alone reads `localhost:3000` as a scheme and a path. Without a scheme, no port can be assumed. */
const FORMS = new RegExp(String.raw`^(?:https?://${HOST}(?::\d+)?/?|${HOST}:\d+)$`, "i");
/** As in the default agents of Node.js, which are not used because they can be configured to use a proxy. */
const AGENT = { keepAlive: true, timeout: 5000 };

function parse(address: unknown): URL | undefined {
  try {
    return typeof address === "string" && FORMS.test(address) ? new URL(address.includes("://") ? address : `http://${address}`) : undefined;
  } catch {
    return undefined;
  }
}

/** The nodes' client port. */
export class Upstream {
  private readonly url: URL;
  private readonly isSecure: boolean;
  private readonly endpoint: { host: string; port: number; servername: string; ca: NodesOptions["ca"] };
  private readonly agent: http.Agent;

  constructor(address: unknown, private readonly options: NodesOptions) {
    const url = parse(address);
    if (!url || url.port === "0") throw invalidOption("useRoomcast", "clients", address, "HOST:PORT, http://HOST[:PORT] or https://HOST[:PORT]");
    [this.url, this.isSecure] = [url, url.protocol === "https:"];
    const host = url.hostname.replace(/^\[|\]$/g, ""), port = Number(url.port) || (this.isSecure ? 443 : 80);
    // Without `servername`, Node.js would verify the certificate against the client's `Host` header.
    this.endpoint = { host, port, servername: net.isIP(host) ? "" : host, ca: options.ca };
    this.agent = this.isSecure ? new https.Agent(AGENT) : new http.Agent(AGENT);
  }

  request(request: http.RequestOptions, responded: (response: http.IncomingMessage) => void): http.ClientRequest {
    return (this.isSecure ? https : http).request({ ...request, ...this.endpoint, agent: this.agent }, responded);
  }

  /** With TLS, `connected` is called only after the certificate was verified. */
  connect(connected: () => void): net.Socket {
    return this.isSecure ? tls.connect(this.endpoint, connected) : net.connect(this.endpoint, connected);
  }

  failed(cause: Error): void {
    const message = `a client was not proxied to ${this.url.origin}: ${cause.message || String(Reflect.get(cause, "code"))}; `
      + "the option `clients` must name the client port of a running node";
    report(this.options, Object.assign(new RoomcastError("unavailable", message), { cause }));
  }
}
