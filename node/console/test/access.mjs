// Drives the console of a production node in headless Chromium, with and without an API token.
//
//   ROOMCAST_BIN=PATH node access.mjs
//
// It needs `npm ci` in ../../demo, and Debian's chromium package.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { after, test } from "node:test";

import { Cluster, binary } from "../../../cluster-tests/launchers/launcher.mjs";
import { connect, openWindow, startChromium, until } from "../../demo/browser.mjs";

const TOKEN = "0123456789abcdef0123456789abcdef";
const DESK = { width: 1280, height: 900 };
// A page loads in a moment, but the machine may be busy.
const SHOWN_MS = 60000;

const cluster = await Cluster.create({ members: 1 });
after(() => cluster.stop());
cluster.settings = { api_token_file: cluster.write("api-tokens", `operator all ${TOKEN}\n`) };
cluster.command = [binary(), "serve", "--groups", "1"];
await cluster.start();
const api = `http://${cluster.nodes[0].api}`;

// Passes the browser's requests to the node, and knows which event streams are open.
const streams = new Set();
const proxy = createServer((incoming, response) => {
  const { url, method, headers } = incoming;
  const outgoing = request(api + url, { method, headers }, (answer) => {
    if (url.startsWith("/v1/follow") && answer.statusCode === 200) streams.add(response);
    answer.pipe(response.writeHead(answer.statusCode, answer.headers));
  });
  incoming.pipe(outgoing.on("error", () => response.destroy()));
  response.on("close", () => {
    streams.delete(response);
    outgoing.destroy();
  });
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
after(() => proxy.close().closeAllConnections());

const browser = await startChromium();
after(() => browser.stop());
const chromium = await connect(browser.address);

async function publish(text) {
  const headers = { authorization: `Bearer ${TOKEN}`, "content-type": "application/json" };
  const body = JSON.stringify({ rooms: ["lobby"], event: "chat", args: [text] });
  assert.equal((await fetch(`${api}/v1/publish`, { method: "POST", headers, body })).status, 200);
}

// Opens a view without a token, and waits for the form.
async function open(view) {
  const window = await openWindow(chromium, DESK, "data:text/html,<body>");
  const url = `http://127.0.0.1:${proxy.address().port}/console/#${view}`;
  await window.run(`location.href = ${JSON.stringify(url)}`);
  // A script fails while the page is being replaced.
  const text = () => window.run("document.body.innerText").catch(() => "");
  const shows = (words) => until(words, async () => (await text()).includes(words), SHOWN_MS);
  const enter = (token) =>
    window.run(`document.getElementById("token").value = ${JSON.stringify(token)};
      document.getElementById("access").requestSubmit()`);
  await shows("An API token is required");
  return { ...window, text, shows, enter };
}

test("forgetting the token ends the streams and clears the data", async () => {
  await publish("first secret");
  const page = await open("rooms?namespace=/&room=lobby");
  await page.enter(TOKEN);
  await page.shows("first secret");
  await page.shows("1 node");
  await publish("second secret");
  await page.shows("second secret");
  assert.equal(streams.size, 1);

  await page.click("token-button");
  await page.shows("An API token is required");
  await until("the end of the stream", () => streams.size === 0, SHOWN_MS);
  assert.doesNotMatch(await page.run("document.documentElement.outerHTML"), /secret|1 node/);
  assert.equal(await page.run("sessionStorage.length"), 0);
});

test("a token that no request can carry is rejected in the form", async () => {
  for (const token of [`\u201c${TOKEN}\u201d`, `${TOKEN}\u200b`, `operator all ${TOKEN}`]) {
    const page = await open("cluster");
    await page.enter(token);
    await page.shows("enter only the token");
    assert.equal(await page.run("sessionStorage.length"), 0);
  }
});

test("without a token, the page says that it cannot see the cluster's problems", async () => {
  const page = await open("rooms");
  await page.click("access-later");
  await page.run(`location.hash = "#settings"`);
  await page.shows("may not read the cluster's problems");
  assert.doesNotMatch(await page.text(), /No problems found|has not joined|does not respond/);
  await page.click("token-button");
  await page.shows("An API token is required");
});

test("the settings show the version of the document", async () => {
  const page = await open("settings");
  await page.enter(TOKEN);
  await page.shows("version 1");
  await cluster.apply({ settings: { retention: "7h" } });
  await page.shows("version 2");
  await page.shows("7h");
});
