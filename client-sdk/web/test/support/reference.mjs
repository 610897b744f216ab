// The deployment of docs/guides/production.md, with the configuration and the policy from that page. A test's proxy replaces HAProxy.
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";

const PAGE = readFileSync(new URL("../../../../docs/guides/production.md", import.meta.url), "utf8");

function fileOfPage(name) {
  const text = PAGE.split(`<!-- file: node1/${name} -->\n\`\`\`toml\n`)[1]?.split("```")[0];
  if (!text) throw new Error(`the production guide lacks ${name}`);
  return text;
}

/** Writes the page's files. The lines of `policy` are added to the customers' namespaces. The launcher sets the addresses. */
export function writeReference(cluster, policy) {
  const config = fileOfPage("node.toml");
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  cluster.write("jwt.pub", publicKey.export({ type: "spki", format: "pem" }));
  cluster.write("policy.toml", fileOfPage("policy.toml") + policy);
  cluster.ca = cluster.issue("service");
  return {
    flags: ["--config", cluster.write("node.toml", config.slice(config.indexOf("# Clients")))],
    audience: /^jwt_audience *= "(.*?)"/m.exec(config)[1],
    algorithm: "RS256",
    sign: (text) => sign("sha256", Buffer.from(text), privateKey),
  };
}
