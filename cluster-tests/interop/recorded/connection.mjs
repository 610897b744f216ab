// A raw Engine.IO client that repeats the recorded requests and packets of one connection.

import assert from "node:assert/strict";
import { on, once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import WebSocket from "ws";

/** Splits a recorded request into its target and its headers. */
function parseRequest(line) {
  const [target, ...headers] = line.split(" | ");
  return { target, headers: Object.fromEntries(headers.map((header) => header.split(/: (.*)/))) };
}

export class Connection {
  /** The payload of the node's CONNECT packet. */
  accepted;
  #address;
  #sid;
  #connectSent = false;
  /** The handshake request, while the transport is long-polling. */
  #polling;
  #websocket;
  #frames;
  #packets = [];

  constructor(address) {
    this.#address = address;
  }

  /** Repeats the steps of a recording, with the values that the client has stored. */
  async replay(steps, { pid, offset } = {}) {
    for (const { verb, argument } of steps) {
      const values = { $SID: this.#sid, $PID: pid, $OFFSET: offset };
      const line = argument.replace(/\$[A-Z]+/g, (name) => values[name] ?? assert.fail(`the node has sent no ${name}`));
      if (verb === "open") await this.#open(parseRequest(line));
      else if (verb === "upgrade") await this.#openWebSocket(parseRequest(line));
      else await this.send(line);
    }
    await this.#awaitAcceptance();
  }

  async send(packet) {
    if (packet === "2probe") {
      // After the probe, a GET request may return only NOOP.
      if (this.#connectSent) await this.#awaitAcceptance();
      this.#websocket.send(packet);
      return assert.equal(await this.#frame(), "3probe");
    }
    if (packet === "5") this.#polling = undefined;
    if (packet.startsWith("40")) this.#connectSent = true;
    if (packet.startsWith("42")) await this.#awaitAcceptance();
    if (this.#polling) await this.#request("POST", packet);
    else this.#websocket.send(packet);
  }

  /** The arguments of the next packet, which must be an event with this name. */
  async event(name) {
    const [actual, ...args] = await this.#expect(/^42/);
    assert.equal(actual, name);
    return args;
  }

  /** The only argument of the next packet, which must be a successful acknowledgement. */
  async acknowledgement() {
    const [reply, ...others] = await this.#expect(/^43\d+/);
    assert.deepEqual([reply.ok, others], [true, []], JSON.stringify(reply));
    return reply;
  }

  /** Breaks the connection without a close frame. */
  cut() {
    this.#websocket?.terminate();
  }

  async #open(request) {
    if (request.target.includes("transport=polling")) this.#polling = request;
    else await this.#openWebSocket(request);
    this.#sid = (await this.#expect(/^0/)).sid;
  }

  async #openWebSocket({ target, headers }) {
    // Client detection depends on the order of the headers, so this replaces those that `ws` sets.
    const finishRequest = (request) => {
      const key = request.getHeader("sec-websocket-key");
      for (const name of request.getHeaderNames()) request.removeHeader(name);
      for (const [name, value] of Object.entries(headers)) {
        request.setHeader(name, name.toLowerCase() === "sec-websocket-key" ? key : value);
      }
      request.end();
    };
    this.#websocket = new WebSocket(`ws://${this.#address}${target}`, { finishRequest });
    this.#frames = on(this.#websocket, "message");
    await once(this.#websocket, "open");
  }

  async #request(method, body) {
    const { target, headers } = this.#polling;
    const url = `http://${this.#address}${target}${this.#sid ? `&sid=${this.#sid}` : ""}`;
    const send = async (to) => (await once(http.request(to, { method, headers }).end(body), "response"))[0];
    let response = await send(url);
    // A poll without a stamp is redirected.
    if (response.statusCode === 307) response = await send(new URL(response.resume().headers.location, url));
    const payload = await text(response);
    assert.equal(response.statusCode, 200, payload);
    return payload;
  }

  async #frame() {
    return String((await this.#frames.next()).value[0]);
  }

  async #awaitAcceptance() {
    this.accepted ??= await this.#expect(/^40/);
  }

  /** The JSON of the next packet other than PING and NOOP. The test's timeout bounds the wait. */
  async #expect(prefix) {
    while (this.#packets.length === 0) {
      const payload = await (this.#polling ? this.#request("GET") : this.#frame());
      for (const packet of payload.split("\x1e")) {
        if (packet === "2") await this.send("3");
        else if (packet !== "6") this.#packets.push(packet);
      }
    }
    const packet = this.#packets.shift();
    assert.match(packet, prefix);
    return JSON.parse(packet.replace(prefix, ""));
  }
}
