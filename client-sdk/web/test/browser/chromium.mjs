// Headless Chromium, driven over the DevTools protocol. All tabs share one profile.
import { startChromium } from "../../../../node/demo/browser.mjs";
import { connect } from "./wire.mjs";

export async function launch() {
  const chromium = await startChromium();
  const devtools = `http://${new URL(chromium.address).host}/json`;

  async function openPage(report) {
    const target = await (await fetch(`${devtools}/new`, { method: "PUT" })).json();
    const { call, events, next } = await connect(target.webSocketDebuggerUrl);
    async function evaluate(expression) {
      const { result, exceptionDetails } = await call("Runtime.evaluate", { expression, returnByValue: true, awaitPromise: true });
      if (exceptionDetails) throw new Error(exceptionDetails.exception.description);
      return result.value;
    }
    events.on("Runtime.exceptionThrown", ({ exceptionDetails: { exception, text } }) => report(exception?.description ?? text));
    events.on("Runtime.consoleAPICalled", ({ type, args }) => {
      if (["error", "warning"].includes(type)) report(args.map((arg) => arg.description ?? arg.value).join(" "));
    });
    events.on("Log.entryAdded", ({ entry: { level, text, url } }) => level === "error" && report(`${text} ${url}`));
    for (const domain of ["Page", "Runtime", "Log", "Network"]) await call(`${domain}.enable`);
    return {
      call, events, evaluate,
      go: (url) => Promise.all([next("Page.loadEventFired"), call("Page.navigate", { url })]),
      reload: () => Promise.all([next("Page.loadEventFired"), call("Page.reload")]),
      close: () => fetch(`${devtools}/close/${target.id}`),
      insertText: (text) => call("Input.insertText", { text }),
      resize: (size) => call("Emulation.setDeviceMetricsOverride", { ...size, deviceScaleFactor: 1, mobile: false }),
      async screenshot() {
        await call("Page.bringToFront");
        return (await call("Page.captureScreenshot", { captureBeyondViewport: true })).data;
      },
    };
  }

  return { openPage, stop: chromium.stop };
}
