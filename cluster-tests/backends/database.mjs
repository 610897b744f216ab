// The applications' mock database. An application sends one line for each step of its work, and waits for the response.
// A scenario can therefore see, delay and fail every step, in any language.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import process from "node:process";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";

/** The text of every failure. No client may see it. */
export const SECRET = "postgres://app:hunter2@db";

export async function database() {
  const counts = new Map(), rules = new Map();
  const count = (step) => counts.get(step) ?? 0;
  const server = createServer((socket) => {
    createInterface(socket).on("error", () => {}).once("line", async (step) => {
      counts.set(step, count(step) + 1);
      socket.end(await rules.get(step)?.() ?? "ok");
    });
    socket.on("error", () => {});
  }).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return {
    port: server.address().port,
    count,
    refuse: (step) => rules.set(step, () => "refuse"),
    fail: (step, times) => rules.set(step, () => (times-- > 0 ? SECRET : "ok")),
    /** Delays a step until the returned function is called. */
    hold(step) {
      let release;
      const released = new Promise((resolve) => { release = resolve; });
      rules.set(step, () => released);
      return () => release("ok");
    },
  };
}

/** The applications' side. Resolves to false for a refusal, and rejects after a failure. */
export async function query(step) {
  const socket = connect(Number(process.env.DATABASE_PORT), "127.0.0.1");
  socket.write(`${step}\n`);
  const response = await text(socket);
  if (response !== "ok" && response !== "refuse") throw new Error(response);
  return response === "ok";
}
