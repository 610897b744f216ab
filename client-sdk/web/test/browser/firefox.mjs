// Headless Firefox, driven over WebDriver BiDi. All windows share one profile.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../support/cluster.mjs";
import { connect } from "./wire.mjs";

export async function launch() {
  const profile = mkdtempSync(join(tmpdir(), "roomcast-firefox-"));
  const args = ["--headless", "--no-remote", "--profile", profile, "--remote-debugging-port", "0"];
  // The variable makes Firefox end if it tries to reach another machine, and lets the remote agent turn off its own requests.
  const env = { ...process.env, HOME: profile, MOZ_DISABLE_NONLOCAL_CONNECTIONS: "1" };
  const child = spawn(spawnSync("firefox-esr", ["--version"]).error ? "firefox" : "firefox-esr", args, { env, stdio: ["ignore", "ignore", "pipe"] });
  const exited = once(child, "exit");
  process.on("exit", () => child.kill("SIGKILL"));
  let output = "";
  child.stderr.on("data", (text) => (output += text));
  const [address] = await until(() => /ws:\/\/\S+(?=\s)/.exec(output));
  const { call, events } = await connect(`${address}/session`);
  await call("session.new", { capabilities: {} });
  await call("session.subscribe", { events: ["log.entryAdded"] });

  async function openPage(report) {
    // Firefox slows down the timers of a background tab.
    const { context } = await call("browsingContext.create", { type: "window" });
    async function evaluate(expression) {
      const asJson = `Promise.resolve(${expression}).then((value) => JSON.stringify(value ?? null))`;
      const { result, exceptionDetails } = await call("script.evaluate", { expression: asJson, target: { context }, awaitPromise: true });
      if (exceptionDetails) throw new Error(exceptionDetails.text);
      return JSON.parse(result.value);
    }
    events.on("log.entryAdded", ({ source, level, text }) => source.context === context && ["error", "warn"].includes(level) && report(text));
    let closed;
    return {
      evaluate,
      go: (url) => call("browsingContext.navigate", { context, url, wait: "complete" }),
      reload: () => call("browsingContext.reload", { context, wait: "complete" }),
      close: () => (closed ??= call("browsingContext.close", { context })),
      insertText: (text) => evaluate(`document.execCommand("insertText", false, ${JSON.stringify(text)})`),
      resize: (viewport) => call("browsingContext.setViewport", { context, viewport }),
      screenshot: async () => (await call("browsingContext.captureScreenshot", { context, origin: "document" })).data,
    };
  }

  async function stop() {
    child.kill("SIGKILL");
    await exited;
    rmSync(profile, { recursive: true, force: true, maxRetries: 10 });
  }

  return { openPage, stop };
}
