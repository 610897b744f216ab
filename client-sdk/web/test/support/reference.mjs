// The deployment of docs/guides/production.md, with the configuration and the policy from that page. A test's proxy replaces HAProxy.
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const PAGE = readFileSync(new URL("../../../../docs/guides/production.md", import.meta.url), "utf8");

function fileOfPage(name) {
  const text = PAGE.split(`<!-- file: node1/${name} -->\n\`\`\`toml\n`)[1]?.split("```")[0];
  if (!text) throw new Error(`the production guide lacks ${name}`);
  return text;
}

/** Creates a CA and one certificate for all nodes. Returns the CA's certificate. */
function issue(dir, name) {
  const create = (stem, ...more) => execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
    "-days", "365", "-subj", `/CN=${stem}`, "-keyout", `${stem}.key`, "-out", `${stem}.crt`, ...more], { cwd: dir, stdio: "pipe" });
  create(`${name}-ca`);
  create(name, "-CA", `${name}-ca.crt`, "-CAkey", `${name}-ca.key`, "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1");
  return readFileSync(join(dir, `${name}-ca.crt`), "utf8");
}

/** Writes the page's files. The lines of `policy` are added to the customers' namespaces. The launcher sets the addresses. */
export function writeReference(cluster, policy) {
  const config = fileOfPage("node.toml");
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  cluster.write("jwt.pub", publicKey.export({ type: "spki", format: "pem" }));
  cluster.write("policy.toml", fileOfPage("policy.toml") + policy);
  cluster.ca = issue(cluster.dir, "service");
  issue(cluster.dir, "peer");
  return {
    flags: ["--config", cluster.write("node.toml", `strict = true\n${config.slice(config.indexOf("# Clients"))}`)],
    audience: /^jwt_audience *= "(.*?)"/m.exec(config)[1],
    algorithm: "RS256",
    sign: (text) => sign("sha256", Buffer.from(text), privateKey),
  };
}
