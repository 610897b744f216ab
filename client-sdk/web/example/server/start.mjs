// Starts three nodes in production mode with a load balancer on PORT, and then Vite on PORT + 20.
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { createServer } from "vite";

const { ROOMCAST_BIN = "roomcast", PORT = "3000", DATA_DIR = "roomcast-data", ...env } = process.env;
const AUDIENCE = "roomcast-dev";
const port = Number(PORT);
const pagePort = port + 20;
const apiToken = randomBytes(32).toString("hex");

mkdirSync(DATA_DIR, { recursive: true });
writeFileSync(`${DATA_DIR}/api-tokens`, `example publish,read,sockets ${apiToken}\n`, { mode: 0o600 });
// The cluster's document has these settings, and then the policy. `roomcast dev` creates the JWT secret in its data directory.
writeFileSync(`${DATA_DIR}/example.toml`, `jwt_secret_file = "jwt-secret"
jwt_audience = "${AUDIENCE}"
api_token_file = "api-tokens"
cors_origins = ["http://127.0.0.1:${pagePort}", "http://localhost:${pagePort}"]

${readFileSync("server/policy.toml", "utf8")}`);

const cluster = spawn(ROOMCAST_BIN, [
  "dev", "--mode", "production", "--document", `${DATA_DIR}/example.toml`, "--port", PORT, "--data-dir", DATA_DIR,
], { env, detached: true, stdio: ["ignore", "pipe", "inherit"] });
cluster.on("exit", (code) => process.exit(code ?? 1));
for (const event of ["SIGINT", "SIGTERM", "SIGHUP", "exit"]) process.on(event, () => cluster.killed || cluster.kill());

async function startPage() {
  Object.assign(process.env, {
    VITE_ROOMCAST_URL: `http://127.0.0.1:${port}`,
    API_URLS: [1, 2, 3].map((node) => `http://127.0.0.1:${port + 1000 + node}`).join(),
    API_TOKEN: apiToken,
    JWT_SECRET: readFileSync(`${DATA_DIR}/jwt-secret`, "utf8").trim(),
    JWT_AUDIENCE: AUDIENCE,
    JWT_SECONDS: "900",
  });
  const vite = await createServer({ clearScreen: false, server: { port: pagePort } });
  await vite.listen();
  console.log(`ready: open http://127.0.0.1:${pagePort}/ in two tabs`);
}

for await (const line of createInterface(cluster.stdout)) {
  if (line.startsWith("ready:")) await startPage();
  else if (!/^ +(page|document) /.test(line)) console.log(line); // These name the built-in demo and the generated document.
}
