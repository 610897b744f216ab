// The address in the option `clients`, and the connections to it.
import * as http from "node:http";
import * as https from "node:https";
import * as net from "node:net";
import * as tls from "node:tls";
import { ADDRESS_FORMS, isSecure, portOf, urlOf } from "../access.js";
import { report, RoomcastError, type ErrorOptions } from "../errors.js";
import { invalidOption } from "../options.js";

/** As in the default agents of Node.js, which are not used because they can be configured to use a proxy. */
const AGENT = { keepAlive: true, timeout: 5000 };

/** The nodes' client port. */
export class Upstream {
  private readonly url: URL;
  private readonly isSecure: boolean;
  private readonly endpoint: { host: string; port: number; servername: string; ca: Buffer | undefined };
  private readonly agent: http.Agent;

  constructor(address: unknown, private readonly options: ErrorOptions, ca?: Buffer) {
    const url = urlOf(address);
    if (!url) throw invalidOption("useRoomcast", "clients", address, ADDRESS_FORMS);
    [this.url, this.isSecure] = [url, isSecure(url)];
    const host = url.hostname.replace(/^\[|\]$/g, ""), port = portOf(url);
    // Without `servername`, Node.js would verify the certificate against the client's `Host` header.
    this.endpoint = { host, port, servername: net.isIP(host) ? "" : host, ca };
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
