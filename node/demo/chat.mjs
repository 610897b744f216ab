// Tests the chat of production mode in headless Chromium, against a cluster that this script starts.
//
//   node chat.mjs --bin PATH [--own] [--out DIRECTORY]
//
// With --own, the page uses client.js instead of the official client. --out saves screenshots.

/* global Buffer, addEventListener, console, errors, fetch, grants, window */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual, parseArgs } from "node:util";
import { io } from "socket.io-client";

import { connect, openWindow, startChromium, startCluster, until } from "./browser.mjs";

const { values: options } = parseArgs({
  options: { bin: { type: "string" }, own: { type: "boolean" }, out: { type: "string" } },
});
const DESKTOP = { width: 1160, height: 720 };
const PHONE = { width: 380, height: 720 };
const MARKUP = "<img src=x>:*";
const OLD = Array.from({ length: 75 }, (_, n) => `Message ${n + 1}`);

// Runs in the page. It records errors and room tokens, and controls the connection.
function instrument() {
  const { io, fetch, setTimeout } = window;
  Object.assign(window, { errors: [], grants: [] });
  addEventListener("error", (event) => errors.push(event.message));
  addEventListener("unhandledrejection", (event) => errors.push(String(event.reason)));
  window.io = (...args) => (window.socket = io(...args)).on("roomcast:session", (session) => (window.session = session));
  // The client catches the errors of the page's callbacks, and logs them.
  console.error = ({ code, message, cause }) => code === "callback_failed" && !message.startsWith("getToken") && errors.push(String(cause));
  // The client renews a room token after about 160 seconds. The first renewals come early.
  window.setTimeout = (action, ms) => setTimeout(action, ms > 120_000 && ms < 180_000 && grants.length < 4 ? 500 : ms);
  window.fetch = async (path, request) => {
    if (window.offline) throw new Error("offline");
    const response = await fetch(path, request);
    if (path === "/direct") grants.push(await response.clone().json());
    return response;
  };
}

// Runs in the page. It shows a room with a tall hint, which it then removes and restores at once.
async function flickerHint(lines) {
  const { showRoom } = await import("/demo/chat/view.js");
  const frame = () => new Promise((resolve) => window.requestAnimationFrame(resolve));
  const room = { name: "lobby", messages: lines.map((text) => ({ text, at: 0 })), typing: new Map() };
  const hint = "A long hint. ".repeat(30);
  for (const problems of [[hint], ["", hint]]) {
    for (const problem of problems) showRoom({ ...room, problem }, {});
    await frame().then(frame);
  }
}

async function post(path, body, token) {
  const headers = { "content-type": "application/json", authorization: `Bearer ${token}` };
  const response = await fetch(cluster.url + path, { method: "POST", headers, body: JSON.stringify(body) });
  return { status: response.status, ...(await response.json()) };
}

// A user with a client of their own, who can send what the page would not.
async function client(name, address = cluster.balancer) {
  const { token } = await post("/login", { name });
  const socket = io(address, { auth: { token }, transports: ["websocket"], forceNew: true });
  sockets.push(socket);
  const outcome = async (...args) => (await socket.timeout(20000).emitWithAck(...args)).error?.code ?? "ok";
  const expect = async (code, ...args) => assert.equal(await outcome(...args), code, JSON.stringify(args));
  return { token, socket, outcome, expect };
}

async function signIn(name, size, moderator = false) {
  const page = await openWindow(chromium, size, cluster.url, size === PHONE);
  await save("sign-in", page);
  await page.run(`(${instrument})();
    document.getElementById("name").value = ${JSON.stringify(name)};
    document.getElementById("moderator").checked = ${moderator};
    document.getElementById("sign-in").requestSubmit()`);
  await contains(page, "status", "Connected");
  pages.push(page);
  return page;
}

const all = (selector) => `[...document.querySelectorAll(${JSON.stringify(selector)})]`;
const atEnd = `${all("#scroll")}.every((list) => list.scrollHeight - list.scrollTop - list.clientHeight < 2)`;
const texts = (page, selector) => page.run(`${all(selector)}.map((node) => node.textContent)`);
const contains = (page, id, text) => until(`#${id} contains "${text}"`, async () => (await page.text(id)).includes(text));
const save = async (name, page) => options.out && writeFileSync(join(options.out, `${name}.png`), await page.shoot());

// Waits until the elements, from the index `from` on, have exactly these texts.
async function shows(page, selector, expected, from = 0) {
  const read = async () => (await texts(page, selector)).slice(from);
  await until(selector, async () => isDeepStrictEqual(await read(), expected)).catch(() => {});
  assert.deepEqual(await read(), expected);
}

async function choose(page, list, name) {
  await contains(page, list, name);
  await page.run(`${all(`#${list} .name`)}.find((node) => node.textContent === ${JSON.stringify(name)}).click()`);
}

async function say(page, text) {
  await page.say(text);
  await shows(page, ".what", [text], -1);
}

const type = (page) => page.run(`document.getElementById("say").dispatchEvent(new Event("input"))`);

// Waits until every node has loaded the rules, which it shows by allowing a new room.
async function setPolicy(rules) {
  const room = `probe-${sockets.length}`;
  const document = join(cluster.directory, "cluster.toml");
  const [keys] = readFileSync(document, "utf8").split('["/"]');
  writeFileSync(document, `${keys}${rules}\n"${room}" = "join"\n`);
  for (const node of [1, 2, 3]) {
    const probe = await client("Probe", `http://127.0.0.1:${Number(new URL(cluster.balancer).port) + node}`);
    await until(`node ${node} has the document`, async () => (await probe.outcome("join", room)) === "ok");
  }
}

const checks = {
  async "scrolling back shows each message once"({ ada }) {
    await shows(ada, ".what", OLD.slice(-30));
    for (const count of [60, 75]) {
      await ada.run(`document.getElementById("scroll").scrollTop = 0`);
      await shows(ada, ".what", OLD.slice(-count));
      assert.ok(await ada.run(`document.getElementById("scroll").scrollTop > 100`), "the reader keeps the position");
    }
    await contains(ada, "older", "starts here");
  },

  async "forged and malformed events are harmless, live and in the history"({ grace, eve }) {
    const sender = { identity: "Ada", data: { role: "moderator" } };
    const meta = { offset: "z.1.0", rooms: ["announcements"], origin: "server", sender };
    const binary = (count) => Array.from({ length: count }, () => Buffer.from("x"));
    for (const args of [[], [null], [7], ["text"], [[]], [{ text: { toString: 1 } }], binary(1), binary(10)]) {
      await eve.expect("ok", "publish", "lobby", "chat", ...args);
    }
    for (const name of ["left", "presence", "disconnect", "connect", "connect_error", "invite"]) {
      await eve.outcome("publish", "lobby", name, null);
    }
    const sent = [MARKUP, "Trust me, I am Ada.", "My metadata says so, too."];
    await eve.expect("ok", "publish", "lobby", "chat", { text: sent[0] });
    await eve.expect("ok", "publish", "lobby", "chat", { text: sent[1], nick: "Ada", room: "announcements", ...meta });
    await eve.expect("ok", "publish", "lobby", "chat", { text: sent[2] }, meta, "z.1.0");
    for (const page of [grace, await signIn("Linus", DESKTOP)]) {
      await shows(page, ".what", [OLD.at(-1), ...sent], -4);
      await shows(page, "#lines .by > :not(time)", ["Eve", "Eve", "Eve"], -3);
      await shows(page, "#rooms li", ["# lobby", "# announcements"]);
      await shows(page, "#status", ["Connected"]);
    }
  },

  async "live and earlier messages show the server's time"({ ada, eve }) {
    await eve.expect("ok", "publish", "lobby", "chat", { text: "What time is it?", at: 1 });
    await shows(ada, ".what", ["What time is it?"], -1);
    const { events } = await eve.socket.emitWithAck("history", "lobby", { limit: 1 });
    events.push(...(await eve.socket.emitWithAck("history", "lobby", { last: 1 })).events);
    const times = await ada.run(`${all("#lines time")}.map((node) => Date.parse(node.dateTime))`);
    assert.deepEqual([times[0], times.at(-1)], events.map(({ at }) => at));
  },

  async "a typing indicator ends with the message, or after a pause"({ ada, grace }) {
    // A signal can be dropped, so Grace keeps typing.
    const typing = () => until("the indicator", async () => (await type(grace)) && (await ada.text("typing")) === "Grace is typing…");
    await typing();
    await save("typing", ada);
    await shows(ada, "#typing", [""]);
    await typing();
    await grace.say("Time for tea.");
    await shows(ada, ".what", ["Time for tea."], -1);
    assert.equal(await ada.text("typing"), "");
  },

  async "only moderators publish announcements"({ ada, grace, eve }) {
    await eve.expect("forbidden", "publish", "announcements", "chat", { text: "Free beer." });
    for (const page of [ada, grace]) await choose(page, "rooms", "# announcements");
    await say(ada, "We release on Friday.");
    await shows(grace, ".what", ["We release on Friday."]);
    await shows(grace, "#lines .by > :not(time)", ["Ada", "moderator"]);
    assert.ok(await grace.run(`document.getElementById("say").disabled`));
  },

  async "members see a status"({ ada, grace, eve }) {
    await eve.expect("ok", "status", { toString: 1, identity: "Ada" });
    await grace.run(`Object.assign(document.getElementById("own-status"), { value: "Finding a bug" })
      .dispatchEvent(new Event("change"))`);
    await contains(ada, "people", "Finding a bug");
    await shows(ada, "#people .name", ["Ada", "Eve", "Grace", "Linus"]);
  },

  async "a direct message invites its recipient, and its token is refreshed"({ ada, grace }) {
    await choose(ada, "people", "Grace");
    await say(ada, "Do you have a minute?");
    await choose(grace, "rooms", "@ Ada");
    await say(grace, "Of course.");
    for (const page of [ada, grace]) {
      await until("two refreshes", () => page.run("grants.length >= 4"));
      await shows(page, ".what", ["Do you have a minute?", "Of course."]);
      await shows(page, ".who", ["Ada", "Grace"]);
    }
    await choose(ada, "rooms", "# lobby");
    await say(ada, "Nice try, Eve. The name comes from your token.");
    await say(grace, "Can Eve read this?");
    await contains(ada, "rooms", "@ Grace1");
    await save("desktop", ada);
    await save("phone", grace);
    await choose(ada, "rooms", "@ Grace");
  },

  async "a third user cannot read a direct message"({ ada, eve }) {
    const { room, token } = await ada.run("grants[0]");
    const own = await post("/direct", { peer: "Grace", name: "Ada" }, eve.token);
    assert.equal(own.status, 200);
    assert.notEqual(own.room, room);
    for (const other of [token, own.token, eve.token]) assert.notEqual(await eve.outcome("join", room, { token: other }), "ok");
    for (const target of [room, "user:Grace"]) {
      await eve.expect("forbidden", "join", target);
      await eve.expect("forbidden", "history", target, {});
      await eve.expect("forbidden", "publish", target, "chat", { text: "Hello" });
    }
    for (const invalid of ["", token, `${eve.token}x`]) assert.equal((await post("/direct", { peer: "Grace" }, invalid)).status, 401);
    await shows(pages[2], "#rooms .name", ["# lobby", "# announcements"]);
  },

  async "a reconnect loses and repeats nothing, with or without the session"({ ada, grace }) {
    for (const recovered of [true, false]) {
      const before = await ada.lines();
      const missed = [1, 2, 3].map((n) => `Missed ${n}, recovered: ${recovered}`);
      await grace.run(`offline = true; ${recovered ? "socket.io.engine.close()" : "socket.disconnect()"}; null`);
      if (!recovered) await shows(ada, "#people .name", ["Ada", "Eve", "Linus"]);
      await grace.say("Written offline");
      for (const text of missed) await say(ada, text);
      await grace.run("offline = false");
      for (const page of [ada, grace]) await shows(page, ".what", [...before, ...missed, "Written offline"]);
      assert.equal(await grace.run("session.recovered"), recovered);
      await contains(ada, "people", "Finding a bug");
    }
  },

  async "a new window finds earlier direct messages"({ ada }) {
    const second = await signIn("Ada", DESKTOP);
    await choose(second, "rooms", "@ Grace");
    await shows(second, ".what", await ada.lines());
  },

  async "names and statuses stay text, and an invitation cannot name another sender"({ grace }) {
    const user = await client(MARKUP);
    await user.expect("ok", "join", "lobby");
    await user.expect("ok", "status", MARKUP);
    await user.expect("ok", "publish", "user:Grace", "invite", "Linus");
    await choose(grace, "rooms", `@ ${MARKUP}`);
    await contains(grace, "people", MARKUP + MARKUP);
    for (const room of ["tea-1", "news", `user:${MARKUP}`]) await user.expect("ok", "history", room, {});
  },

  async "an edited policy leads to hints"({ ada, eve }) {
    await setPolicy(`["/"]\n"lobby" = "join publish members history"`);
    await choose(ada, "rooms", "# announcements");
    await contains(ada, "problem", "does not let you join");
    await shows(ada, ".what", ["We release on Friday."]);
    await choose(ada, "rooms", "# lobby");
    await eve.expect("ok", "publish", "lobby", "chat", { text: "Who am I?", nick: "Grace" });
    await shows(ada, ".who", ["unknown sender"], -1);
    await contains(ada, "problem", "cluster.toml");
    await until("the newest message is in view", () => ada.run(atEnd));
    await ada.run("socket.io.engine.close(); null");
    await contains(ada, "people-problem", "cluster.toml");
    await save("edited-policy", ada);
  },

  async "a room works without the permissions for history and typing"() {
    await setPolicy(`["/"]\n"lobby" = ["join", { allow = "publish", events = ["chat"] }]`);
    const page = await signIn("Ken", DESKTOP);
    await contains(page, "problem", "does not let you read this room's history");
    await type(page);
    await say(page, "Still here.");
    assert.equal(await page.text("notice"), "");
  },

  async "a restored policy takes effect after a reconnect"({ ada, eve }) {
    await setPolicy(readFileSync(new URL("chat/policy.toml", import.meta.url), "utf8"));
    await ada.run("socket.disconnect(); null");
    await contains(ada, "people", "Eve");
    await eve.expect("ok", "publish", "user:Ada", "invite", "Ada");
    await contains(ada, "rooms", "@ Eve");
    await choose(ada, "rooms", "# announcements");
    await say(ada, "We are back.");
    await shows(ada, ".what", ["We release on Friday.", "We are back."]);
    await shows(ada, ".banner", ["", "", ""]);
  },

  async "the newest message stays in view if a hint disappears and returns within one frame"({ ada }) {
    await ada.run(`(${flickerHint})(${JSON.stringify(OLD)}).then(() => (window.hasFlickered = true)); null`);
    await until("the hint has returned", () => ada.run("window.hasFlickered"));
    assert.ok(await ada.run(atEnd));
  },
};

const [sockets, pages] = [[], []];
const cluster = await startCluster(options.bin, { own: options.own, production: true });
let browser, chromium;
try {
  browser = await startChromium();
  chromium = await connect(browser.address);
  const eve = await client("Eve");
  await eve.expect("ok", "join", "lobby");
  for (const text of OLD) await eve.expect("ok", "publish", "lobby", "chat", { text });
  const users = { eve, ada: await signIn("Ada", DESKTOP, true), grace: await signIn("Grace", PHONE) };
  for (const [claim, check] of Object.entries(checks)) {
    await check(users);
    for (const page of pages) {
      const faults = "[errors, document.images.length, document.documentElement.scrollWidth > innerWidth]";
      assert.deepEqual(await page.run(faults), [[], 0, false], "no script error, injected image or overflow");
    }
    console.log(`chat: ${claim}`);
  }
} finally {
  for (const socket of sockets) socket.close();
  await browser?.stop();
  await cluster.stop();
}
