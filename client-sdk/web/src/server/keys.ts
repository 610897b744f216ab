// Reads signing keys in the forms in which files, variables and libraries have them. No error quotes a key.

import { type BaseBlock, type Constructed, fromBER, Integer, Null, ObjectIdentifier, OctetString, Sequence } from "asn1js";
import type { JWK } from "jose";
import { importPKCS8 } from "jose/key/import";
import { RoomcastError } from "../errors.js";
import { fromBase64, toBase64 } from "./events.js";
import type { KeyInput } from "./types.js";
import { toText } from "./values.js";

/** Nodes reject a shorter secret. */
const SECRET_BYTES_MIN = 32;
/** The lines that nodes skip in `jwt_secret_file`. */
const COMMENT = /^#|^(\/\/|;;?|--)(\s|$)|^[^\p{L}\p{N}]*$/u;
const PEM = /-----BEGIN (RSA |EC )?PRIVATE KEY-----([\w\s+/=]+)-----END/;
const RSA = "1.2.840.113549.1.1.1";
const EC = "1.2.840.10045.2.1";
/** The algorithm for each type or curve of key, by its names in DER, in a JWK and in Web Crypto. */
const ALGORITHMS = {
  RS256: [RSA, "RSA"],
  ES256: ["1.2.840.10045.3.1.7", "P-256"],
  ES384: ["1.3.132.0.34", "P-384"],
  ES512: ["1.3.132.0.35", "P-521"],
  EdDSA: ["1.3.101.112", "Ed25519"],
  HS256: ["oct"],
};
/** Web Crypto binds these keys to one hash. */
const FAMILIES: Record<string, string> = { "RSASSA-PKCS1-v1_5": "RS", "RSA-PSS": "PS", HMAC: "HS" };

export type Material = Uint8Array | CryptoKey | JWK;

export interface Key {
  /** The default algorithm. It is missing if nodes verify no key of this kind. */
  algorithm: string | undefined;
  id?: string | undefined;
  load(algorithm: string): Material | Promise<Material>;
}

const algorithmOf = (kind: unknown) => Object.entries(ALGORITHMS).find(([, names]) => names.includes(kind as string))?.[0];
const itemsOf = (block: BaseBlock | undefined) => (block as Constructed).valueBlock.value;

function fromJwk(jwk: JWK): Key {
  if (!jwk.d && !jwk.k) throw new Error("it has no private part");
  // `jose` freezes its argument.
  const copy = structuredClone(jwk);
  return { algorithm: jwk.alg ?? algorithmOf(jwk.crv ?? jwk.kty), id: jwk.kid, load: () => copy };
}

function fromObject(key: Exclude<KeyInput, string | Uint8Array>): Key {
  if ("export" in key) return fromJwk(key.export({ format: "jwk" }) as JWK);
  if (!("algorithm" in key)) return fromJwk(key);
  if (key.type === "public") throw new Error("it has no private part");
  const { name, namedCurve, hash } = key.algorithm as Partial<EcKeyAlgorithm & HmacKeyAlgorithm>;
  return { algorithm: hash ? `${FAMILIES[name as string]}${hash.name.slice("SHA-".length)}` : algorithmOf(namedCurve ?? name), load: () => key };
}

/** Web Crypto imports only PKCS #8, which wraps the older formats of OpenSSL. */
function fromPem([, label, base64 = ""]: RegExpExecArray): Key {
  const der = fromBase64(base64);
  let info = fromBER(der).result as BaseBlock;
  if (label) {
    const [type, parameters] = label === "RSA " ? [RSA, new Null()] : [EC, itemsOf(itemsOf(info)[2])[0] as BaseBlock];
    const identifier = new Sequence({ value: [new ObjectIdentifier({ value: type }), parameters] });
    info = new Sequence({ value: [new Integer({ value: 0 }), identifier, new OctetString({ valueHex: der })] });
  }
  const kind = itemsOf(itemsOf(info)[1]).findLast((item) => item instanceof ObjectIdentifier)?.getValue();
  const pem = `-----BEGIN PRIVATE KEY-----${toBase64(label ? new Uint8Array(info.toBER()) : der)}-----END PRIVATE KEY-----`;
  return { algorithm: algorithmOf(kind), load: (algorithm) => importPKCS8(pem, algorithm) };
}

/** A variable has no line breaks, so its PEM text has `\n` or spaces in their place, or is in Base64 as a whole. */
function fromText(text: string): Key {
  if (text.trim().startsWith("{")) return fromJwk(JSON.parse(text.trim()) as JWK);
  const pem = text.includes("-----") ? text.replace(/\\+[rn]/g, "\n") : new TextDecoder().decode(fromBase64(text));
  return fromPem(PEM.exec(pem) as RegExpExecArray);
}

export function readPrivateKey(input: KeyInput): Key {
  try {
    const value = toText<Exclude<KeyInput, Uint8Array>>(input);
    return typeof value === "string" ? fromText(value) : fromObject(value);
  } catch {
    throw new RoomcastError("invalid", "privateKey is not valid; expected: a private key without a passphrase, as PEM, JWK, CryptoKey or KeyObject");
  }
}

/** A text is read as nodes read `jwt_secret_file`, whose first secret signs. */
export function readSecret(input: KeyInput): Key {
  const invalid = () => new RoomcastError("invalid", `secret is not valid; expected: a line of jwt_secret_file with at least ${SECRET_BYTES_MIN} bytes, and a key in privateKey`);
  const value = toText<Exclude<KeyInput, Uint8Array>>(input);
  if (typeof value !== "string") {
    try {
      return fromObject(value);
    } catch {
      throw invalid();
    }
  }
  const line = value.split("\n").map((text) => text.replace(/^[\s\u200b]+|[\s\u200b]+$/g, "")).find((text) => !COMMENT.test(text));
  const bytes = new TextEncoder().encode(line);
  if (bytes.length < SECRET_BYTES_MIN || value.includes("-----BEGIN")) throw invalid();
  return { algorithm: "HS256", load: () => bytes };
}
