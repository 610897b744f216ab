import { SignJWT } from "jose/jwt/sign";
import { importPKCS8 } from "jose/key/import";
import { checkText, RoomcastError } from "../errors.js";
import { randomKey, roomList } from "../wire.js";
import type { RoomTokenOptions, SignerOptions, TokenOptions, UserTokenOptions } from "./types.js";

/** A node's default `jwt_recheck`. It keeps a connection for this long even if the token is shorter. */
const SECONDS = 900;
/** Nodes reject a shorter secret. */
const SECRET_BYTES_MIN = 32;
/** The signer sets these claims. `room_grant` would turn a login token into a room token. */
const RESERVED = ["sub", "aud", "iss", "iat", "exp", "jti", "data", "room_grant"];

/** Signs the tokens that clients get from `getToken` (docs/guides/permissions.md). `Data` is the type of the `data` claim. */
export class TokenSigner<Data = unknown> {
  readonly #options: SignerOptions;
  readonly #algorithm: string;
  /** A PEM text is replaced at its first use. */
  #key: Uint8Array | CryptoKey | string;

  constructor(options: SignerOptions) {
    const { secret, privateKey, algorithm = secret && "HS256" } = options;
    if (!secret === !privateKey || !algorithm) throw new RoomcastError("invalid", "a signer needs either secret, or privateKey and algorithm");
    // A file or a variable often ends with a line break, which nodes ignore.
    const key = privateKey || new TextEncoder().encode(secret?.trim());
    if (secret && ((key as Uint8Array).length < SECRET_BYTES_MIN || secret.trim().includes("\n"))) {
      throw new RoomcastError("invalid", `secret must be one line of at least ${SECRET_BYTES_MIN} bytes`);
    }
    this.#options = options;
    this.#algorithm = algorithm;
    this.#key = key;
  }

  /** Returns a login token. */
  async user(identity: string, options: UserTokenOptions<Data> = {}): Promise<string> {
    const { data, claims = {} } = options;
    const reserved = RESERVED.find((name) => name in claims);
    if (reserved) throw new RoomcastError("invalid", `claims cannot contain ${reserved}`);
    return this.#sign(identity, { ...claims, data }, options);
  }

  /** Returns a token with which the user can join one room that the policy does not allow. */
  async room(identity: string, room: string, options: RoomTokenOptions = {}): Promise<string> {
    roomList(room);
    const { allow = [], namespace = "/" } = options;
    return this.#sign(identity, { room_grant: { namespace, room, allow: ["join", ...allow].join(" ") } }, options);
  }

  async #sign(sub: string, claims: object, { seconds = SECONDS, id = randomKey() }: TokenOptions): Promise<string> {
    checkText("identity", sub);
    if (!Number.isInteger(seconds)) throw new RoomcastError("invalid", "seconds must be an integer");
    const { audience, issuer, keyId } = this.#options;
    const iat = Math.floor(Date.now() / 1000);
    try {
      const key = typeof this.#key === "string" ? (this.#key = await importPKCS8(this.#key.trim(), this.#algorithm)) : this.#key;
      const token = new SignJWT({ ...claims, sub, aud: audience, iss: issuer, iat, exp: iat + seconds, jti: id });
      return await token.setProtectedHeader({ alg: this.#algorithm, kid: keyId }).sign(key);
    } catch (cause) {
      throw new RoomcastError("invalid", `cannot sign a token with ${this.#algorithm}: ${(cause as Error).message}`, cause);
    }
  }
}
