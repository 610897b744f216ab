// The forms in which `TokenSigner` reads its key.
import assert from "node:assert/strict";
import { createSecretKey, generateKeyPairSync } from "node:crypto";
import { it } from "node:test";
import { TokenSigner } from "@roomcast/client/server";
import { importPKCS8, jwtVerify } from "jose";

const audience = "tests";
const verify = async (options, key) => jwtVerify(await new TokenSigner({ audience, ...options }).user(7), key, { audience, subject: "7" });

const TEXTS = {
  "a file": (text) => text,
  "bytes": (text) => Buffer.from(text),
  "a file from Windows": (text) => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`),
  "escaped line breaks": (text) => text.replaceAll("\n", "\\n"),
  "a quoted variable": (text) => JSON.stringify(text),
  "spaces for line breaks": (text) => text.replaceAll("\n", " "),
  "Base64": (text) => `${btoa(text)}\n`,
  "another block first": (text) => `-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n${text}`,
};

for (const [algorithm, type, options, older] of [
  ["RS256", "rsa", { modulusLength: 2048 }, "pkcs1"],
  ["ES256", "ec", { namedCurve: "P-256" }, "sec1"],
  ["ES384", "ec", { namedCurve: "P-384" }, "sec1"],
  ["ES512", "ec", { namedCurve: "P-521" }, "sec1"],
  ["EdDSA", "ed25519"],
]) {
  it(`a key for ${algorithm} signs in every form, without the option algorithm`, async () => {
    const { privateKey, publicKey } = generateKeyPairSync(type, options);
    const [pem, jwk] = [(format) => privateKey.export({ type: format, format: "pem" }), privateKey.export({ format: "jwk" })];
    const forms = [["KeyObject", privateKey], ["CryptoKey", await importPKCS8(pem("pkcs8"), algorithm)], ["JWK", jwk], ["JSON", `${JSON.stringify(jwk)}\n`]];
    for (const format of ["pkcs8", older ?? []].flat()) forms.push(...Object.entries(TEXTS).map(([name, write]) => [`${format} as ${name}`, write(pem(format))]));
    for (const [name, form] of forms) assert.equal((await verify({ privateKey: form }, publicKey)).protectedHeader.alg, algorithm, name);
    if (type !== "rsa") return;
    assert.deepEqual((await verify({ privateKey: { ...jwk, alg: "PS384", kid: "k" } }, publicKey)).protectedHeader, { alg: "PS384", kid: "k" });
    assert.equal((await verify({ privateKey: pem(older), algorithm: "PS256" }, publicKey)).protectedHeader.alg, "PS256");
  });
}

it("a secret is read as nodes read their file", async () => {
  const [secret, next] = ["1", "2"].map((digit) => digit.repeat(32));
  const key = createSecretKey(Buffer.from(secret));
  const imported = await crypto.subtle.importKey("raw", Buffer.from(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  for (const form of [secret, `${secret}\n`, Buffer.from(`\ufeff${secret}\r\n`), `# ${next}\n\n${secret}\n${next}\n`, key, imported]) await verify({ secret: form }, key);
});

it("a key that cannot sign is rejected at once, and is not quoted", () => {
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const pem = privateKey.export({ type: "pkcs8", format: "pem" });
  const encrypted = ["pkcs8", "sec1"].map((type) => privateKey.export({ type, format: "pem", cipher: "aes-128-cbc", passphrase: "words" }));
  const broken = [pem.replace(/\n.{64}/, ""), "./jwt.key", '{"d":"hidden', 7, publicKey, publicKey.export({ type: "spki", format: "pem" }), ...encrypted];
  for (const form of broken) assert.throws(() => new TokenSigner({ audience, privateKey: form }), { code: "invalid", message: /^privateKey is not valid; expected[^"]+$/ });
  assert.throws(() => new TokenSigner({ audience, privateKey: generateKeyPairSync("ed448").privateKey }), { code: "invalid", message: /kind of key/ });
  for (const secret of [pem, "short", `# ${"1".repeat(32)}`, 7]) assert.throws(() => new TokenSigner({ audience, secret }), { code: "invalid" });
});
