// Calls the HTTP API of real nodes, as an operator or as another customer, and waits for conditions.
import { setTimeout as sleep } from "node:timers/promises";

/** The token of these calls, for a cluster that has a token file. */
export const OPERATOR_TOKEN = "operator-0123456789abcdef0123456789abcdef";
export const HEADERS = { "authorization": `Bearer ${OPERATOR_TOKEN}`, "content-type": "application/json" };

export async function until(what, holds, ms = 60_000) {
  for (const deadline = Date.now() + ms; !await holds(); await sleep(25)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
  }
}

/** Returns the body of the response, also of an error. */
export async function post(node, route, body) {
  const response = await globalThis.fetch(`http://${node.api}/v1/${route}`, { method: "POST", headers: HEADERS, body: JSON.stringify(body) });
  return response.json();
}
