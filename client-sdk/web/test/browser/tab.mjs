// A tab of Chromium, driven over the DevTools protocol. All tabs share one profile.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { setTimeout as sleep } from "node:timers/promises";
import WebSocket from "ws";

const WAIT_MS = 60_000;
const WIDE = { width: 1040, height: 640 };
export const PHONE = { width: 375, height: 760 };

export async function openTab(chromium, url) {
  const devtools = `http://${new URL(chromium.address).host}/json`;
  const target = await (await fetch(`${devtools}/new`, { method: "PUT" })).json();
  const wire = new WebSocket(target.webSocketDebuggerUrl, { perMessageDeflate: false });
  await once(wire, "open");
  const events = new EventEmitter();
  wire.on("message", (text) => {
    const message = JSON.parse(text);
    events.emit(message.method ?? `${message.id}`, message.params ?? message);
  });
  const next = (name) => once(events, name, { signal: AbortSignal.timeout(WAIT_MS) });
  let lastId = 0;

  async function call(method, params) {
    wire.send(JSON.stringify({ id: ++lastId, method, params }));
    const [{ result, error }] = await next(`${lastId}`);
    assert.equal(error, undefined);
    return result;
  }

  /** Runs a function in the page. */
  async function run(action, ...args) {
    const expression = `(${action})(...${JSON.stringify(args)})`;
    const { result, exceptionDetails } = await call("Runtime.evaluate", { expression, returnByValue: true, awaitPromise: true });
    if (exceptionDetails) throw new Error(exceptionDetails.exception.description);
    return result.value;
  }

  const resize = (size) => call("Emulation.setDeviceMetricsOverride", { ...size, deviceScaleFactor: 1, mobile: false });
  const tab = {
    call, run, events,
    /** Uncaught exceptions, and the console's errors and warnings. */
    errors: [],
    go: (url) => Promise.all([next("Page.loadEventFired"), call("Page.navigate", { url })]),
    reload: () => Promise.all([next("Page.loadEventFired"), call("Page.reload")]),
    close: () => fetch(`${devtools}/close/${target.id}`),
    texts: (selector) => run((selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent), selector),
    click: (selector) => run((selector) => document.querySelector(selector).click(), selector),
    async type(text) {
      await run(() => document.querySelector("input").focus());
      await call("Input.insertText", { text });
    },
    /** Waits until the selected elements have exactly these texts, or until their joined texts match a pattern. */
    async shows(selector, expected) {
      let texts;
      for (const deadline = performance.now() + WAIT_MS; performance.now() < deadline; await sleep(50)) {
        texts = await tab.texts(selector);
        if (expected instanceof RegExp ? expected.test(texts.join()) : isDeepStrictEqual(texts, [expected].flat())) return;
      }
      console.error(await run(() => `${location}: ${document.body.textContent}`), tab.errors.slice(-3));
      assert.deepEqual({ [selector]: texts }, { [selector]: expected });
    },
    /** Checks that the page fits the width, and saves a screenshot if SHOTS names a folder. */
    async view(name, size = WIDE) {
      await resize(size);
      assert.equal(await run(() => document.documentElement.scrollWidth), size.width);
      const { SHOTS } = process.env;
      if (SHOTS) {
        await call("Page.bringToFront");
        await sleep(700); // For the animations.
        const { data } = await call("Page.captureScreenshot", { captureBeyondViewport: true });
        mkdirSync(SHOTS, { recursive: true });
        writeFileSync(join(SHOTS, `${name}.png`), data, "base64");
      }
      await resize(WIDE);
    },
  };

  events.on("Runtime.exceptionThrown", ({ exceptionDetails: { exception, text } }) => tab.errors.push(exception?.description ?? text));
  events.on("Runtime.consoleAPICalled", ({ type, args }) => {
    if (["error", "warning"].includes(type)) tab.errors.push(args.map((arg) => arg.description ?? arg.value).join(" "));
  });
  events.on("Log.entryAdded", ({ entry: { level, text, url } }) => level === "error" && tab.errors.push(`${text} ${url}`));
  for (const domain of ["Page", "Runtime", "Log", "Network"]) await call(`${domain}.enable`);
  await resize(WIDE);
  await tab.go(url);
  return tab;
}
