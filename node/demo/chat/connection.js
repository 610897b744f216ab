// The chat's connections: requests to the login server, and the Socket.IO client.

/**
 * @typedef {{name: string, moderator: boolean}} User
 * @typedef {{identity?: string, data?: {role?: unknown}}} Sender
 * @typedef {object} RoomEvent A live event or a history entry. Only `args` comes from the publisher.
 * @property {any[]} args
 * @property {string} offset
 * @property {string[]} rooms
 * @property {"client" | "server"} origin
 * @property {Sender} [sender]
 */

const TIMEOUT_MS = 6000;
const RETRY_MS = 500;
const TEMPORARY = ["unavailable", "unknown_outcome", "overloaded", "rate_limited", "timeout"];

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Posts to the login server until it responds. A rejection has the field `error`.
 * @param {string} path @param {object} body @param {string} [token] @returns {Promise<any>}
 */
async function post(path, body, token) {
  const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
  for (;;) {
    const request = { method: "POST", headers, body: JSON.stringify(body), signal: AbortSignal.timeout(TIMEOUT_MS) };
    const response = await fetch(path, request).catch(() => null);
    if (response) return response.json().catch(() => ({ error: response.statusText }));
    await pause(RETRY_MS);
  }
}

export class Connection {
  /** @param {string} address @param {User} user */
  constructor(address, user) {
    this.user = user;
    /** @type {Socket} The official client, or client.js, which defines this type. */
    this.socket = Reflect.get(globalThis, "io")(address, {
      transports: (new URLSearchParams(location.search).get("transports") ?? "websocket").split(","),
      reconnectionDelay: RETRY_MS,
      /** @param {(auth: object) => void} connect */
      auth: (connect) => post("/login", user).then(({ token }) => connect({ token, meta: true })),
    });
  }

  /** @param {string} name @param {(event: RoomEvent) => void} listener */
  onEvent(name, listener) {
    this.socket.on(name, (...args) => {
      // The publisher chooses the number of arguments, so only the last object is the real metadata.
      const index = args.findLastIndex((arg) => typeof arg === "object");
      listener({ ...args[index], args: args.slice(0, index) });
    });
  }

  /**
   * Repeats a request, also after a reconnect, until it succeeds or fails permanently.
   * @param {string} event @param {unknown[]} args @returns {Promise<any>}
   */
  async request(event, ...args) {
    while (this.socket.active) {
      const reply = await this.socket.timeout(TIMEOUT_MS).emitWithAck(event, ...args).catch(() => null);
      if (reply && !TEMPORARY.includes(reply.error?.code)) return reply;
      await pause(reply?.error.retry_after_ms ?? RETRY_MS);
    }
    return { ok: false, error: { code: "disconnected", message: "the session has ended" } };
  }

  /**
   * Requests a token for the room that this user shares with `peer`.
   * @param {string} peer @returns {Promise<{room: string, token: string, expires_in: number, error?: string}>}
   */
  async roomToken(peer) {
    const { token } = await post("/login", this.user);
    return post("/direct", { peer }, token);
  }
}
