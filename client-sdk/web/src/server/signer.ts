import { SignJWT } from "jose/jwt/sign";
import { checkCount, checkOptions, checkText, RoomcastError } from "../errors.js";
import { randomKey, roomList } from "../wire.js";
import { type Key, type Material, readPrivateKey, readSecret } from "./keys.js";
import type { Id, KeyInput, RoomTokenOptions, SignerOptions, TokenOptions, UserTokenOptions } from "./types.js";
import { readId } from "./values.js";

/** A changed permission applies within this time, and a client renews its token only a few times per hour. */
const SECONDS = 900;
/** The signer sets these claims. `room_grant` would turn a login token into a room token. */
const RESERVED = ["sub", "aud", "iss", "iat", "exp", "jti", "data", "room_grant"];
/** An unknown option of a room token may be a misspelled limit. */
const ROOM_OPTIONS = ["allow", "events", "bytesMax", "except", "volatile", "namespace", "seconds", "id"];

function checkNames(name: string, list: readonly string[], min: number): void {
  if (Array.isArray(list) && list.length >= min && list.every((item) => item && typeof item === "string")) return;
  throw new RoomcastError("invalid", `${name} must be a list of ${min ? "one or more " : ""}names`);
}

/** Signs the tokens that clients get from `getToken` (docs/guides/permissions.md). `Data` is the type of the `data` claim. */
export class TokenSigner<Data = unknown> {
  readonly #options: SignerOptions;
  readonly #algorithm: string;
  readonly #key: Key;
  /** It is no promise, because that would belong to the request of the first call. */
  #material?: Material;

  constructor(options: SignerOptions) {
    checkOptions(options);
    checkText("audience", options.audience);
    const { secret, privateKey } = options;
    if (!secret === !privateKey) throw new RoomcastError("invalid", "a signer needs either secret or privateKey");
    const key = secret ? readSecret(secret) : readPrivateKey(privateKey as KeyInput);
    const { algorithm = key.algorithm } = options;
    if (!algorithm) throw new RoomcastError("invalid", "nodes cannot verify this kind of key; expected: RSA, P-256, P-384, P-521 or Ed25519");
    this.#options = options;
    this.#algorithm = algorithm;
    this.#key = key;
  }

  /** Returns a login token. */
  async user(identity: Id, options: UserTokenOptions<Data> = {}): Promise<string> {
    // `null` is a value of `data`, like any other.
    checkOptions(options && { ...options, data: undefined });
    const { data, claims = {} } = options;
    const reserved = RESERVED.find((name) => name in claims);
    if (reserved) throw new RoomcastError("invalid", `claims cannot contain ${reserved}`);
    return this.#sign(identity, { ...claims, data }, options);
  }

  /** Returns a token with which the user can join one room that the policy does not allow. */
  async room(identity: Id, room: string, options: RoomTokenOptions = {}): Promise<string> {
    roomList(room);
    checkOptions(options);
    const unknown = Object.keys(options).find((name) => !ROOM_OPTIONS.includes(name));
    if (unknown) throw new RoomcastError("invalid", `a room token has no option ${unknown}; expected: ${ROOM_OPTIONS.join(", ")}`);
    const { allow = [], namespace = "/", events, bytesMax, except, volatile } = options;
    checkNames("allow", allow, 0);
    if (events !== undefined) checkNames("events", events, 1);
    if (bytesMax !== undefined) checkCount("bytesMax", bytesMax, 1);
    const grant = { namespace, room, allow: ["join", ...allow].join(" "), events, bytes_max: bytesMax, except, volatile };
    return this.#sign(identity, { room_grant: grant }, options);
  }

  async #sign(identity: Id, claims: object, { seconds = SECONDS, id = randomKey() }: TokenOptions): Promise<string> {
    const sub = readId("identity", identity);
    if (!Number.isInteger(seconds)) throw new RoomcastError("invalid", "seconds must be an integer");
    const { audience, issuer, keyId = this.#key.id } = this.#options;
    const iat = Math.floor(Date.now() / 1000);
    try {
      const key = (this.#material ??= await this.#key.load(this.#algorithm));
      const token = new SignJWT({ ...claims, sub, aud: audience, iss: issuer, iat, exp: iat + seconds, jti: id });
      return await token.setProtectedHeader({ alg: this.#algorithm, kid: keyId }).sign(key);
    } catch (cause) {
      throw new RoomcastError("invalid", `cannot sign a token with ${this.#algorithm}: ${(cause as Error).message}`, cause);
    }
  }
}
