// Clients keep sending while processes are replaced and killed.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { client, nodes, program, sleep, until } from "./world.mjs";

async function scene(t, env) {
  const folder = mkdtempSync(join(tmpdir(), "roomcast-test-")), RECORD = join(folder, "record");
  const start = () => program(t, "recorder.mjs", { ...env, RECORD }), first = await start();
  const users = await Promise.all([0, 1, 2, 3, 4, 5].map((user) => client(t, "/", { auth: { user }, reconnectionDelay: 1000 })));
  process.once("exit", () => rmSync(folder, { recursive: true }));
  const recorded = (user) => readFileSync(RECORD, "utf8").split("\n").filter((line) => line.startsWith(`${user} `)).map((line) => line.slice(2));
  const sent = [], send = () => {
    sent.push(String(sent.length));
    for (const user of users) user.emit("number", sent.at(-1));
  };
  /** Every user's events were handled once and in order. */
  const check = async () => {
    await until(() => users.every(({ connected }) => connected));
    send();
    for (const user of users.keys()) {
      await until(() => recorded(user).includes(sent.at(-1)));
      assert.deepEqual(recorded(user).filter((line) => !line.endsWith("line")), sent);
    }
  };
  return { start, first, users, send, check, recorded };
}

async function stop(child, signal) {
  child.kill(signal);
  const [code] = await once(child, "exit");
  assert.equal(code, signal === "SIGTERM" ? 0 : null);
}

for (const env of [{}, { RECOVERY: "1" }, { ADOPT: "1" }]) {
  test(`a rolling deploy and a restart lose no event ${JSON.stringify(env)}`, async (t) => {
    const { start, first, users, send, check, recorded } = await scene(t, env), second = await start();
    const sending = globalThis.setInterval(send, 20);
    t.after(() => globalThis.clearInterval(sending));
    await sleep(100);
    await stop(first, "SIGTERM");
    await until(() => users.every((_, user) => recorded(user).filter((line) => line === "online").length === 2));
    await stop(second, "SIGTERM");
    await sleep(500);
    globalThis.clearInterval(sending);
    const third = await start();
    await check();
    for (const user of users.keys()) {
      assert.deepEqual(recorded(user).filter((line) => line.endsWith("line")), ["online", "offline", "online", "offline", "online"]);
    }
    await stop(third, "SIGTERM");
  });

  test(`events that are sent after a crash wait for the next process ${JSON.stringify(env)}`, async (t) => {
    const { start, first, send, check } = await scene(t, env);
    await check();
    await stop(first, "SIGKILL");
    for (const node of nodes) await until(async () => !(await (await globalThis.fetch(`http://${node}/v1/status`)).json()).backends.length);
    for (let count = 0; count < 300; count++) send();
    const second = await start();
    await check();
    await stop(second, "SIGTERM");
  });
}
