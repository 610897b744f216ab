// The public types of `@roomcast/client/server`.

import type { RoomcastError } from "../errors.js";
import type { AnyEvents, Deletion, Gap, RoomEvent } from "../types.js";

/** An integer stands for its decimal text. */
export type Id = string | number | bigint;

export interface ServerOptions {
  /** The API port of a load balancer, or those of several nodes, such as `http://127.0.0.1:4001`. Commas separate addresses too. */
  url: string | URL | readonly (string | URL)[];
  /** A token of the cluster's `api_token_file`. */
  token?: string | Uint8Array;
  /** The default is `/`. */
  namespace?: string;
  /** The time for a call with its retries, in milliseconds. The default is 30,000. */
  timeout?: number;
  /** Replaces the global function, for example to trust a private certificate authority. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

export interface ServerPublishOptions<Data = unknown> {
  /** The idempotency key. The default is a random one. With `null`, there is none, and a retry can repeat the event. */
  key?: Id | null;
  /** The members of these rooms do not receive the event. */
  except?: readonly string[];
  /** Publishes on behalf of a user. Readers get this `sender` with the origin `server`. */
  sender?: { identity: Id; data?: Data };
  /** Retries until the client's `timeout` even if no node accepts connections. By default, the call then fails within seconds. */
  waitForCluster?: boolean;
}

/** Selects a page. Without `after`, `before` and `last`, it starts at the oldest retained event. */
export interface HistoryOptions {
  /** The ID of an event, or a page's `next`. */
  after?: string;
  /** Reads backward from the ID of an event, or from a page's `next`. */
  before?: string;
  /** Starts at this many of the newest events. To scroll back from there, pass the first event's ID as `before`. */
  last?: number;
  /** The default and the maximum are 500. A page of large events has fewer. */
  limit?: number;
}

export interface HistoryPage<Events = AnyEvents, Data = unknown> {
  /** Oldest first. */
  readonly events: readonly RoomEvent<Events, Data>[];
  /** The deletions in the page's range, which count toward `limit`. A page that was read with `last` or `before` has none. */
  readonly deletions: readonly Deletion[];
  /** Whether another page follows. */
  readonly more: boolean;
  /** It is false if requested events are no longer retained. */
  readonly complete: boolean;
  /** The `after` of the next page or of `follow`. If this page was read with `before`, it is the next `before`. */
  readonly next: string;
}

export interface FollowOptions {
  /** The ID of an event, or a page's `next`. The default is the moment at which the iteration has connected. */
  after?: string;
  /** Should reload the state that the events change. Events wait for it. Without it, a gap ends the iteration with the error `gap`. */
  onGap?: (gap: Gap) => unknown;
  /** Receives each deletion, in order with the events. Events wait for it. */
  onDelete?: (deletion: Deletion) => unknown;
  /** Receives the temporary failures, after which the iteration reconnects. */
  onError?: (error: RoomcastError) => unknown;
  /** Ends the iteration without an error. */
  signal?: AbortSignal;
}

/** A text or the bytes of a file, a JWK, a `CryptoKey`, or a `KeyObject` of Node.js. */
export type KeyInput = string | Uint8Array | JsonWebKey | CryptoKey | { export(options: { format: "jwk" }): unknown };

/** Has either `secret` or `privateKey`. */
export interface SignerOptions {
  /** A line of the cluster's `jwt_secret_file`, or the whole file, whose first secret signs. */
  secret?: KeyInput;
  /** A text is PEM or a JWK. The PEM text can have `\n` or spaces for its line breaks, or be in Base64. */
  privateKey?: KeyInput;
  /** The default follows from the key: `HS256`, `RS256`, `ES256`, `ES384`, `ES512` or `EdDSA`. */
  algorithm?: string;
  /** The `kid` under which the nodes know the public key. The default is that of a JWK. */
  keyId?: string;
  /** The cluster's `jwt_audience`. */
  audience: string;
  /** The nodes' `jwt_issuer`. */
  issuer?: string;
}

export interface TokenOptions {
  /** The lifetime in seconds. The default is 900. A test can pass a negative one. */
  seconds?: number;
  /** The `jti`, by which the token can be revoked. The default is a random one. */
  id?: string;
}

export interface UserTokenOptions<Data = unknown> extends TokenOptions {
  /** Member lists and `sender` show it. */
  data?: Data;
  /** Further claims for the policy, such as `{ org: "acme" }`. */
  claims?: Record<string, unknown>;
}

/** `signal` allows only volatile events. */
export type Permission = "publish" | "signal" | "history" | "members" | "presence" | "sender";

/** A limit that a token omits comes from the policy's rules for the room. */
export interface RoomTokenOptions extends TokenOptions {
  /** The permissions in addition to `join`. */
  allow?: readonly Permission[];
  /** Limits `publish` and `signal` to these event names, which may end with `*`. The list cannot be empty. */
  events?: readonly string[];
  /** Limits the size of each event, in bytes. */
  bytesMax?: number;
  /** Whether an event may exclude other sockets than its publisher's. */
  except?: boolean;
  /** With `false`, `publish` allows no volatile events. */
  volatile?: boolean;
  /** The default is `/`. */
  namespace?: string;
}

export interface AnswersOptions {
  /** Readers consider a producer dead after this many milliseconds without a sign of life. The default is 30,000. */
  silenceMs?: number;
  /**
   * The most requests of one recording, including retries. With fewer, resumed tabs get the text in larger steps. The default is 40
   * in Cloudflare Workers and for a client with its own `fetch`, and otherwise `Infinity`.
   */
  requestsMax?: number;
  /** How long a recording may continue after its response has closed. The default is 25,000 in Cloudflare Workers, and otherwise `Infinity`. */
  afterCloseMs?: number;
  /** Receives the error that has ended a recording or a resumed answer. The default is `console.error`. */
  onError?: (error: RoomcastError) => unknown;
}

export interface AnswerOptions {
  /** Names one recording. Generate a new ID for each request, including a regeneration or an edited question. */
  answerId?: string | undefined;
}

export interface Recording<Chunk> {
  /** The chunks, for the response. Cancelling this stream does not stop the answer. */
  readonly stream: ReadableStream<Chunk>;
  /** Resolves after the answer has ended, and never rejects. A serverless function must pass it to `waitUntil`. */
  readonly done: Promise<void>;
}

/** The last chunk of an answer that cannot be completed. The AI SDK reports it as the chat's error. */
export interface ErrorChunk {
  type: "error";
  /** Begins with `answer_expired`, `answer_abandoned`, `answer_failed`, `answer_limit` or `answer_unavailable`, and a colon. */
  errorText: string;
}
