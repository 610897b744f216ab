// Reads the addresses, the token and the CA in the options.
import { X509Certificate } from "node:crypto";
import { invalidOption } from "./options.js";

type Text = string | Uint8Array;

export interface AccessOptions {
  /** The API addresses of the nodes, as a list or with commas: `HOST:PORT`, `http://HOST[:PORT]` or `https://HOST[:PORT]`. */
  nodes: string | readonly (string | URL)[];
  /** An API token, if the nodes need one. */
  token?: Text | undefined;
  /** The PEM certificates that replace the CAs which Node.js trusts. */
  ca?: Text | readonly Text[] | undefined;
}

export interface Access {
  urls: URL[];
  authorization: string | undefined;
  ca: Buffer | undefined;
}

export const ADDRESS_FORMS = "HOST:PORT, http://HOST[:PORT] or https://HOST[:PORT]";
const HOST = String.raw`(?:[\w.-]+|\[[\da-f:.]+\])`;
/** `URL` alone reads `localhost:3000` as a scheme and a path. Without a scheme, no port can be assumed. */
const FORMS = new RegExp(String.raw`^(?:(https?://${HOST}(?::\d+)?)|(?:dns:/*)?(${HOST}:\d+))/?$`, "i");

/** Returns nothing for any other form, whose host could get a token or a cookie without TLS. */
export function urlOf(address: unknown): URL | undefined {
  const [, full, bare] = FORMS.exec(typeof address === "string" || address instanceof URL ? String(address).trim() : "") ?? [];
  try {
    const url = new URL(full ?? `http://${bare ?? ""}`);
    return url.port === "0" ? undefined : url;
  } catch {
    return undefined;
  }
}

export function isSecure(url: URL | undefined): boolean {
  return url?.protocol === "https:";
}

export function portOf(url: URL): number {
  return Number(url.port) || (isSecure(url) ? 443 : 80);
}

function textOf(value: unknown): string {
  return value instanceof Uint8Array ? Buffer.from(value).toString() : typeof value === "string" ? value : "";
}

/** Node.js ignores a text without a certificate, such as a path. Environment variables often have `\n` in place of line breaks. */
function readCa(ca: unknown): Buffer {
  const texts = [ca].flat().map((one) => textOf(one).replaceAll("\\n", "\n").trim());
  try {
    for (const text of texts.length ? texts : [""]) new X509Certificate(text);
  } catch (cause) {
    throw new Error("roomcast: `ca` contains no certificate; expected: the content of a PEM file, and not its path", { cause });
  }
  return Buffer.from(texts.join("\n"));
}

/** Throws if an option is invalid. */
export function readAccess({ nodes, token, ca, clients }: Partial<Record<keyof AccessOptions | "clients", unknown>>): Access {
  const addresses = [nodes].flat().flatMap((one) => typeof one === "string" ? one.split(",") : [one]);
  const urls = addresses.flatMap((address) => urlOf(address) ?? []);
  if (!urls.length || urls.length < addresses.length) throw invalidOption("roomcast", "nodes", nodes, `at least one ${ADDRESS_FORMS}`);
  const secret = textOf(token).trim();
  if (token !== undefined && !/^[ -~]+$/.test(secret)) throw new Error("roomcast: `token` must be one line of printable ASCII");
  const access = { urls, authorization: secret ? `Bearer ${secret}` : undefined, ca: ca === undefined ? undefined : readCa(ca) };
  if (access.ca && !isSecure(urlOf(clients)) && !addresses.every((address) => /^\s*https?:\/\//i.test(String(address)))) {
    throw invalidOption("roomcast", "nodes", nodes, "https://HOST:PORT, because `ca` is set and HOST:PORT would send the token without TLS");
  }
  return access;
}
