// A deployment like that of docs/guides/production.md, with the policy from that page. A test's proxy replaces HAProxy.
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** Returns the table of the customers' namespaces, which the page adds to its document. */
function policyOfPage() {
  const page = readFileSync(new URL("../../../../docs/guides/production.md", import.meta.url), "utf8");
  const text = page.split("<!-- append: cluster.toml -->\n```toml\n")[1]?.split("```")[0];
  if (!text) throw new Error("the production guide adds nothing to cluster.toml");
  return text;
}

/** Writes the key and the certificates. The lines of `policy` are added to the customers' namespaces. */
export function writeReference(cluster, policy) {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  cluster.ca = cluster.issue("service");
  const [certificate, key] = ["service.crt", "service.key"].map((name) => join(cluster.dir, name));
  const tls = ["client", "api"].flatMap((port) => [`--${port}-tls-cert-file`, certificate, `--${port}-tls-key-file`, key]);
  return {
    flags: [...tls, "--trusted-proxies", "127.0.0.1", "--forwarded-header", "x-forwarded-for"],
    settings: { jwt_key_file: cluster.write("jwt.pub", publicKey.export({ type: "spki", format: "pem" })) },
    policy: policyOfPage() + policy,
    algorithm: "ES256",
    sign: (text) => sign("sha256", Buffer.from(text), { key: privateKey, dsaEncoding: "ieee-p1363" }),
  };
}
