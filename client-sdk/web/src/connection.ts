import { guard, hasCode, type Report, RoomcastError } from "./errors.js";
import { Link, SILENT } from "./link.js";
import { request } from "./request.js";
import { backoff, CLOSED, ignore, Scope } from "./scope.js";
import { fetchToken, haveSameClaims, retryStale, type Token, tryToken } from "./tokens.js";
import type { ClientOptions, ConnectionState, RoomEvent } from "./types.js";
import { describeMismatch } from "./version.js";
import { deletedIds, type Entry, isSameEpoch, type Session, snapshot, toEvent } from "./wire.js";
import { Withdrawal } from "./withdrawal.js";

/** A connection that has lasted this long resets the delay between attempts. */
const STABLE_MS = 5000;
/** After this many failed attempts without any session, the address is probably wrong. */
const ATTEMPTS_REPORTED = 3;
/** The node's limit. Further rooms need a `join`. */
const CONNECT_ROOMS_MAX = 1000;
/** A connect names no rooms if its `auth` would be larger. Above 16 KiB, a node drops `auth` before its handlers read it. */
const CONNECT_BYTES_MAX = 8192;

export const IDLE: ConnectionState = { status: "idle" };
/** Ends a provisional session. The client does not fail. */
export const SIGNED_OUT = new RoomcastError("user_changed", "the user has changed since the client was closed");
/** Ends a link so that the server checks the credentials again. The client reconnects at once, and its state stays. */
const RECHECK = new RoomcastError("unavailable", "the client reconnects to check its user");

export interface Observer {
  /** Returns the rooms in which a new session should start. */
  connecting?(): string[];
  /** Runs before any event or request of the new link. */
  connected?(session: Session): void;
  /** Gets the events of rooms. */
  received?(entry: Entry): void;
  /** Gets the node's own events. */
  notified?(entry: Entry): void;
}

/** Keeps one user connected: it fetches and renews the token, reconnects, and recovers the session. */
export class Connection {
  readonly scope = new Scope();
  readonly observers = new Set<Observer>();
  /** The conditions that wait for a link or a join. */
  readonly waiting = new Set<() => void>();
  /** The unfinished publishes and calls. */
  readonly writes = new Set<Scope>();
  /** The link, while it has a session. */
  link?: Link;
  session?: Session;
  token?: Token;
  /** The server's latest rejection of a connect, while the client keeps trying. It fails publishes and calls at once. */
  rejection?: RoomcastError;
  /** The most events that a request for history asks for. It is lowered while such requests lose their link. */
  pageEvents = Infinity;
  /** Whether the current link leads to another log than the previous one. */
  hasNewLog = false;
  /** The server's time at the start of the latest link. */
  linkedAt = 0;
  /** It is set if the option `debug` is. It must not get tokens or the data of events. */
  readonly log?: (message: string) => void;
  /** The user that the latest credentials name. The client cannot see the user of a cookie. */
  #claim?: unknown;
  #isRechecking = false;
  #offset?: string;
  /** The socket ID in the client's state. */
  #shownId?: string;
  #clockSkew = 0;
  #silentChecksMax = 1;
  #prefersPolling = false;
  #renewal?: Scope;
  /** The latest request for a token with other claims. */
  #claimsCheck?: Promise<void>;
  /** Whether the server has closed the latest link because of a revocation. */
  #isRevoked = false;
  /** It is set while the server rejects a client that it has admitted before. */
  #withdrawal?: Withdrawal;
  readonly #setState: (state: ConnectionState) => void;

  constructor(readonly url: string, readonly options: ClientOptions, readonly report: Report, setState: (state: ConnectionState) => void) {
    const { debug } = options;
    if (debug) this.log = (message) => void guard("debug", () => (debug === true ? console.debug : debug)(`roomcast: ${message}`), report);
    this.#setState = (state) => {
      this.#shownId = state.id;
      if (!this.scope.reason) setState(state);
    };
    this.scope.onEnd((error) => {
      if (error === CLOSED || error === SIGNED_OUT || this.#isRechecking) return;
      setState({ status: "failed", error });
      report(error);
    });
    // The application's callbacks must not run before the caller has stored this object.
    Promise.resolve().then(() => this.#run()).catch(this.scope.end);
  }

  /** Estimates the server's time, because the device's clock can be wrong. */
  now(): number {
    return Date.now() + this.#clockSkew;
  }

  wake(): void {
    for (const check of this.waiting) check();
  }

  /** It is `null` for a guest, and `undefined` while the user is unknown. */
  get user(): unknown {
    return this.#claim ?? (this.session && (this.session.identity_hash ?? null));
  }

  /** Waits until the user is known or the connection has ended. */
  identified(): Promise<void> {
    return this.until(this.scope, () => this.user !== undefined).catch(ignore);
  }

  /** Waits for a condition. `wake` checks it again. */
  until(scope: Scope, condition: () => unknown): Promise<void> {
    return scope.wait((resolve, wait) => {
      const check = () => condition() && resolve();
      wait.add(this.waiting, check);
      check();
    });
  }

  /** Whether the connection works and belongs to the user who is signed in now. `failed` gets a failure of `getToken`. */
  async hasCurrentUser(failed: Report): Promise<boolean> {
    try {
      const token = this.#claim === undefined ? null : await tryToken(this.options, this.scope, failed);
      if (token !== null) {
        if (this.#claimOf(token) !== this.#claim) return false;
        if (haveSameClaims(token, this.token)) return true;
      }
      // Only a connect shows the user of a cookie, or what changed claims allow. It also holds back events while `getToken` fails.
      // It would leave the outcome of an unfinished call unknown.
      for (const write of this.writes) await new Promise((resolve) => write.onEnd(resolve));
      if (this.#withdrawal) return false;
      this.#isRechecking = true;
      await this.until(this.scope, () => this.link);
      this.link?.scope.end(RECHECK);
      await this.until(this.scope, () => this.link);
      return true;
    } catch {
      return false;
    } finally {
      this.#isRechecking = false;
    }
  }

  /**
   * Renews the token if `getToken` now returns other claims. Returns whether the claims differ from those of a token that the
   * server has found insufficient. Simultaneous calls share one renewal.
   */
  async adoptNewClaims(scope: Scope, rejected: Token | undefined): Promise<boolean> {
    const check = async () => {
      const token = await tryToken(this.options, this.scope, this.report, { bypassCache: true });
      if (!token || token.room_grant || haveSameClaims(token, this.token)) return;
      await request(this, this.scope, "token", [this.#adopt(this.scope, token)]);
    };
    if (!rejected) return false;
    const checked = (this.#claimsCheck ??= check().catch(ignore).finally(() => (this.#claimsCheck = undefined)));
    await scope.wait((resolve) => checked.then(resolve));
    return !haveSameClaims(this.token, rejected);
  }

  /** Repeats a forbidden request once, if the user's claims have changed. */
  async withNewClaims<Reply>(scope: Scope, send: () => Promise<Reply>): Promise<Reply> {
    const { token } = this;
    try {
      return await send();
    } catch (error) {
      if (hasCode(error, "forbidden") && (await this.adoptNewClaims(scope, token))) return send();
      throw error;
    }
  }

  #claimOf(token: Token | undefined): unknown {
    return (token ? token.sub : this.options.auth?.identity) ?? undefined;
  }

  /** Converts an entry for the application, unless `validate` rejects it. */
  accept(entry: Entry, rooms: readonly string[]): RoomEvent | undefined {
    const event = toEvent(entry, rooms);
    const { validate } = this.options;
    let cause;
    try {
      if (!validate || validate(event)) return event;
    } catch (error) {
      cause = error;
    }
    this.report(new RoomcastError("invalid", `validate has rejected the event ${event.id}`, cause));
    return undefined;
  }

  async #run(): Promise<never> {
    const { reconnectionDelay = 500, reconnectionDelayMax } = this.options.socket ?? {};
    this.#showOffline();
    for (let attempt = 0, failures = 0; ; attempt++) {
      const start = Date.now();
      const error = await retryStale(this.scope, this.report, (isRetry) => this.#connect(isRetry)).catch((cause: unknown) => cause);
      if (!hasCode(error, "unavailable")) {
        await this.#awaitAdmission(error as RoomcastError);
        continue;
      }
      if (error === RECHECK) {
        attempt--;
        continue;
      }
      if (!this.session && ++failures === ATTEMPTS_REPORTED) this.#reportAddress(error as RoomcastError);
      if (Date.now() - start > STABLE_MS) attempt = 0;
      await this.scope.wait((resolve, scope) => {
        scope.after(backoff(attempt, reconnectionDelay, reconnectionDelayMax), resolve);
        scope.listen(globalThis, "online", resolve);
      });
    }
  }

  /** Waits for the next attempt if a change of the cluster's document can explain a rejection. Otherwise, it throws the error. */
  async #awaitAdmission(error: RoomcastError): Promise<void> {
    const { session, scope } = this;
    // A user without a token has signed out. A namespace that the policy no longer lists has no code of its own.
    const isWithdrawn = hasCode(error, "forbidden", "token_invalid") || error.message === "Invalid namespace" ||
      (hasCode(error, "token_missing") && !session?.identity_hash);
    if (!isWithdrawn || !session || scope.reason || this.#isRechecking) throw error;
    if (!this.#withdrawal) this.report((this.#withdrawal = new Withdrawal(error)).error);
    this.#showOffline(this.#withdrawal.error);
    this.rejection = error;
    for (const write of this.writes) write.end(error);
    await this.#withdrawal.wait(scope, error);
  }

  /** The URL for messages. Its query can have a secret. */
  get #address(): string | undefined {
    return this.url.split("?")[0];
  }

  #reportAddress(cause: RoomcastError): void {
    const problem = `cannot connect to ${this.#address}: ${cause.message}`;
    const expected = "expected: the client port of a running node, which allows this page in cors_origins";
    this.report(new RoomcastError("unavailable", `${problem}; ${expected}. The client keeps trying.`, cause));
  }

  #showOffline(error?: RoomcastError): void {
    this.#setState({ status: this.session ? "reconnecting" : "connecting", error });
  }

  /** Rejects when the link ends. */
  async #connect(bypassCache: boolean): Promise<never> {
    const token = await this.#login(this.scope, bypassCache);
    const pid = this.session?.pid;
    const auth = { recovery: true, ...this.options.auth, ...(token && { token }), ...(pid && { pid, offset: this.#offset }), meta: true };
    return this.scope.wait((_, scope) => {
      const sendAuth = (send: (auth: object) => void) => send(this.#withRooms(link, auth));
      const options = {
        url: this.url,
        socket: this.options.socket,
        auth: sendAuth,
        prefersPolling: this.#prefersPolling,
        silentChecksMax: () => this.#silentChecksMax,
        // The precautions after lost links end with their cause.
        healthy: () => {
          this.#silentChecksMax = 1;
          this.pageEvents = Infinity;
        },
      };
      const link: Link = new Link(scope, options, (entry) => this.#receive(link, entry));
      this.log?.(`connecting to ${this.#address} with ${link.isPolling ? "long-polling" : "WebSocket"}`);
      scope.onEnd((error) => {
        this.log?.(`connection ended: ${error.code} (${error.message})`);
        // A proxy can stall either transport without an error. The next attempt starts with a transport that has worked, and
        // never with the one that has failed last. Long-polling tries to upgrade.
        if (error.code === "unavailable") this.#prefersPolling = this.link ? link.isPolling : !link.isPolling;
        this.link = undefined;
        // On a slow network, one large packet looks like silence. Socket.IO's ping timeout still applies.
        if (error.message === SILENT) this.#silentChecksMax *= 2;
        if (hasCode(error, "unavailable", "token_expired") && error !== RECHECK) this.#showOffline(error);
      });
    });
  }

  /** Adds the rooms to `auth`, if they fit. A resume names them too, because it can fail. */
  #withRooms(link: Link, auth: object): object {
    const rooms = [...new Set([...this.observers].flatMap((observer) => observer.connecting?.() ?? []))];
    const extended = { ...auth, "roomcast:join": rooms.slice(0, CONNECT_ROOMS_MAX) };
    try {
      const [, bytes] = snapshot([extended]);
      link.checkSize(bytes);
      return rooms.length && bytes <= CONNECT_BYTES_MAX ? extended : auth;
    } catch {
      return auth;
    }
  }

  async #login(scope: Scope, bypassCache: boolean): Promise<string | undefined> {
    const failed = (error: RoomcastError) => {
      if (!this.link) this.#showOffline(error);
      this.report(error);
    };
    return this.#adopt(scope, await fetchToken(this.options, scope, failed, { bypassCache }));
  }

  /** Takes a login token. Positions and pending publishes belong to one user, so another user's token ends the client. */
  #adopt(scope: Scope, token: Token | undefined): string | undefined {
    if (this.token && !token) this.scope.end(new RoomcastError(this.#isRevoked ? "token_revoked" : "token_missing", "getToken has returned no token"));
    if ((this.token ?? this.session) && token?.sub !== this.token?.sub) {
      this.scope.end(new RoomcastError("user_changed", "the user has changed"));
    }
    scope.check();
    this.token = token;
    this.#claim = this.#claimOf(token);
    this.wake();
    return token?.text;
  }

  #renew(link: Link): void {
    this.#renewal?.end();
    const scope = (this.#renewal = new Scope(link.scope));
    // After a failure, the old token stays in effect until the server closes the connection.
    retryStale(scope, this.report, async () => request(this, scope, "token", [await this.#login(scope, true)])).catch((error: RoomcastError) => {
      if (!scope.reason) this.report(error);
    });
  }

  #receive(link: Link, entry: Entry): void {
    const { event, args, rooms, origin, at } = entry;
    if (!this.link) {
      // Only the session states the version, because a publisher chooses the arguments of any other event.
      const mismatch = describeMismatch(this.#address, event === "roomcast:session" ? (args[0] as Session).version : null);
      // A node can end a link before its session.
      if (mismatch) return link.scope.end(/^roomcast:.*connect$/.test(event) ? new RoomcastError("unavailable", event) : new RoomcastError("version_mismatch", mismatch));
    }
    this.log?.(`received ${JSON.stringify(event)} at ${entry.offset} for [${rooms.join()}]`);
    if (!this.link) this.hasNewLog = !isSameEpoch(this.#offset ?? "", entry.resume ?? "");
    this.#offset = entry.resume ?? entry.offset;
    if (!this.link) return this.#begin(link, args[0] as Session, at);

    const own = rooms.filter((room) => room === this.session?.id);
    const isDirect = own.length === rooms.length;
    // The API can publish a name with `roomcast:` too, but only with an offset.
    if (isDirect && origin === "server" && (/^(left|presence)$/.test(event) || (!entry.offset && event.startsWith("roomcast:")))) {
      const { reason, rooms: skipped } = (args[0] ?? {}) as { reason?: string; rooms?: string[] };
      if (reason === "token_revoked") this.#isRevoked = true;
      if (event === "roomcast:token_expiring" && this.token) this.#renew(link);
      if (event === "roomcast:disconnect") link.dismiss(reason);
      for (const observer of this.observers) observer.notified?.(entry);
      if (event === "roomcast:gap" && this.session && skipped?.includes(this.session.id)) this.#reportGap(this.session.id);
      return;
    }
    for (const observer of this.observers) observer.received?.(entry);
    if (!isDirect && !own.length) return;
    const { onEvent, onDelete } = this.options;
    const ids = deletedIds(entry);
    if (ids) return ids.forEach((id) => void guard("onDelete", () => onDelete?.({ id, rooms: own }), this.report));
    const direct = onEvent && this.accept(entry, own);
    if (direct) void guard("onEvent", () => onEvent(direct), this.report);
  }

  /** Reports a loss of events for the whole namespace or for a socket. No history has them. */
  #reportGap(socketId: string): void {
    const { onEvent, onDelete, onGap } = this.options;
    if (this.scope.reason) return;
    if (onGap) void guard("onGap", () => onGap({ rooms: [socketId] }), this.report);
    else if (onEvent ?? onDelete) this.report(new RoomcastError("gap", "events for the namespace or this socket may be missing; handle that in the option onGap"));
  }

  /** Handles `roomcast:session`, which is the first event of a link. */
  #begin(link: Link, session: Session, at: number): void {
    // The client cannot see the user of a token in a cookie.
    if (this.session && this.session.identity_hash !== session.identity_hash) {
      return this.scope.end(new RoomcastError("user_changed", "the user has changed"));
    }
    const lost = session.recovered ? undefined : this.session;
    this.link = link;
    this.session = session;
    this.#isRevoked = false;
    this.#withdrawal = this.rejection = undefined;
    this.log?.(`session ${session.id} ${session.recovered ? "recovered" : `started (${session.reason})`}`);
    this.linkedAt = at;
    this.#clockSkew = at - Date.now();
    for (const observer of [...this.observers]) observer.connected?.(session);
    this.wake();
    if (this.#shownId !== session.id) this.#setState({ status: "connected", id: session.id });
    if (lost) this.#reportGap(lost.id);
  }
}
