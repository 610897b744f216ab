// Drives the console in headless Chromium as an operator would, and checks what it shows.
//
//   node console.mjs --bin PATH [--out DIR]
//
// Starts `roomcast dev` on free ports with its own data, and connects official Socket.IO clients.
// With --out it writes screenshots for desktop and phone, light and dark. It has the same
// requirements as ../../demo: `npm ci` there, and Debian's chromium package.

import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { parseArgs } from "node:util";

import {
  connect,
  openWindow,
  pause,
  startChromium,
  startCluster,
  until,
} from "../../demo/browser.mjs";

const demo = createRequire(new URL("../../demo/package.json", import.meta.url));
const { io } = demo("socket.io-client");

const { values: options } = parseArgs({
  options: { bin: { type: "string" }, out: { type: "string" } },
});

const DESK = { width: 1280, height: 900 };
const PHONE = { width: 375, height: 812 };
// `dev` gives node i the API port PORT + 1000 + i.
const API_PORT = 1001;
const CLIENTS = Number(process.env.CLIENTS ?? 1000);
const HOSTILE = "<img src=x onerror=document.title='taken'>";
const VICTIM = `ada ${HOSTILE}`;
const LONG = "a-room-with-a-long-name-".repeat(8);
const NAMESPACE = `/${HOSTILE}`;
// The console must show a change, such as a killed node, within this time.
const SHOWN_MS = 10000;
// A killed node is started again after this time.
const RESTART_S = 12;
const BACK_MS = 90000;
const VIEWS = {
  cluster: "#cluster",
  namespaces: "#rooms?all=true",
  namespace: `#rooms?${new URLSearchParams({ namespace: NAMESPACE })}`,
  room: `#rooms?${new URLSearchParams({ namespace: NAMESPACE, room: HOSTILE })}`,
  clients: "#clients",
  explain: `#explain?${new URLSearchParams({ namespace: NAMESPACE, identity: VICTIM })}`,
  settings: "#settings",
};

const claims = { held: 0, broken: 0 };

function claim(words, holds) {
  claims[holds ? "held" : "broken"] += 1;
  console.log(`console: ${holds ? "ok    " : "FAILED"}  ${words}`);
}

// Like `claim`, but waits for the condition.
async function soon(words, probe, limitMs = SHOWN_MS) {
  const began = Date.now();
  const holds = await until(words, probe, limitMs).catch(() => false);
  claim(`${words} (${((Date.now() - began) / 1000).toFixed(1)} s)`, Boolean(holds));
}

async function startClient(url, index) {
  const auth = { identity: index === 0 ? VICTIM : `user-${index}` };
  const socket = io(url + NAMESPACE, { transports: ["websocket"], forceNew: true, auth });
  await new Promise((done) => socket.once("connect", done));
  for (const room of ["lobby", HOSTILE, LONG].slice(0, index === 0 ? 3 : 1)) {
    await socket.emitWithAck("join", room);
  }
  return socket;
}

const show = (window, view) => window.run(`location.hash = ${JSON.stringify(VIEWS[view])}`);
const shown = (window, selector = "body") =>
  window.run(`document.querySelector(${JSON.stringify(selector)})?.innerText ?? ""`);
const press = (window, words) =>
  window.run(`[...document.querySelectorAll("button, a")]
    .findLast((one) => one.textContent === ${JSON.stringify(words)})?.click()`);

async function checkNumbers(window, clients) {
  const count = clients.length.toLocaleString("en");
  await soon("the page says that all is well", async () =>
    (await shown(window, "#problems")).includes("No problems found"),
  );
  await soon(
    "it shows round trips between nodes",
    async () => /\d ms\s+to node \d/.test(await shown(window, "main")),
    BACK_MS,
  );
  await soon("it counts as many sockets as there are clients", async () =>
    (await shown(window, "#summary")).includes(`${count} sockets`),
  );
  await press(window, "Rooms");
  await soon("Rooms opens the only namespace", async () =>
    (await shown(window, ".way")).includes(NAMESPACE),
  );
  await soon("the lobby has as many members as joined it", async () =>
    new RegExp(`^lobby\\s+${count}\\s+0$`, "m").test(await shown(window, "table")),
  );
}

async function checkEvents(window, clients) {
  const received = [];
  clients[0].on("chat", (words) => received.push(words));
  await show(window, "room");
  await soon("the room's page is live", async () => (await shown(window)).includes("live"));
  for (const words of ["one", "<b>two</b>", "three\u202e"]) {
    await clients[0].emitWithAck("publish", HOSTILE, "chat", words);
  }
  await soon("events appear as they come, each once, as its member got them", async () => {
    const lines = await window.run(`[...document.querySelectorAll(".events li code")]
      .map((line) => JSON.parse(line.textContent)).reverse()`);
    return received.length === 3 && lines.join() === received.join();
  });
  claim("a bidirectional override is escaped", !(await shown(window)).includes("\u202e"));
  clients[0].io.engine.write(`2${clients[0].nsp},["publish",${JSON.stringify(HOSTILE)},"paid",25000000000000000001]`);
  await soon("a long number keeps its digits", async () =>
    (await shown(window, ".events")).includes("25000000000000000001"),
  );
  await press(window, "Pause");
  await clients[0].emitWithAck("publish", HOSTILE, "chat", "four");
  await pause(1000);
  claim("a paused list stands still", !(await shown(window, ".events")).includes("four"));
  await press(window, "Resume");
  await soon("then it goes on, and nothing is missing", async () =>
    (await shown(window, ".events")).includes("four"),
  );
}

async function checkDisconnect(window, [victim]) {
  await show(window, "namespace");
  await window.run(`const field = document.querySelectorAll("input[type=search]")[1];
    field.value = "ada <img";
    field.dispatchEvent(new Event("input"))`);
  await soon(
    "a search finds a socket by its identity",
    async () => (await shown(window, "section:last-child tbody")).split("connected").length === 2,
  );
  await soon("its name leads to what is known of it", async () => {
    await press(window, VICTIM);
    return window.run(`location.hash.startsWith("#explain")`);
  });
  const asked = () => window.run(`document.getElementById("dialog").open`);
  await soon("to disconnect it is asked for again", async () => {
    await press(window, "Disconnect…");
    return asked();
  });
  const focused = await window.run("document.activeElement.textContent");
  claim("the harmless button has the focus", focused === "Cancel");
  await pause(500);
  await press(window, "Cancel");
  await pause(500);
  claim("whoever cancels changes nothing", victim.connected && !(await asked()));
  await press(window, "Disconnect…");
  await press(window, "Disconnect");
  await soon("the second yes disconnects the client", () => !victim.connected);
  await soon("the outcome is shown", async () =>
    (await shown(window, "#dialog")).includes("The socket is disconnected"),
  );
  await press(window, "Close");
}

const dialogSays = (window, words) => async () => (await shown(window, "#dialog")).includes(words);

async function checkDelete(window, api) {
  for (const kind of ["volatile", "transient", "logged"]) {
    const event = { namespace: NAMESPACE, rooms: [HOSTILE], event: `spam-${kind}`, class: kind };
    await api("publish", event);
  }
  const list = () => shown(window, ".events");
  const query = new URLSearchParams({ namespace: NAMESPACE, room: HOSTILE });
  const history = async () => (await api(`history?${query}`)).events.map(({ event }) => event);
  await until("the stored event", async () => (await list()).includes("spam-logged"));
  claim("unstored events cannot be deleted", !/spam-(volatile|transient)/.test(await list()));
  await window.run(`document.querySelector(".events button").click()`);
  await soon("the confirmation names the event", dialogSays(window, "spam-logged"));
  const before = await history();
  claim("nothing is deleted before the confirmation", before.pop() === "spam-logged");
  await press(window, "Delete");
  await soon("the deletion is reported", dialogSays(window, "The event is deleted"));
  const expected = `${[...before, "roomcast:deleted"]}`;
  await soon("a notice replaces only that event", async () => `${await history()}` === expected);
  claim("the list no longer shows the event", !(await list()).includes("spam-logged"));
  await press(window, "Close");
}

async function checkRevoke(window, api) {
  await show(window, "explain");
  await until("the user's page", () => shown(window, ".bar-above .danger"));
  await press(window, "Revoke user…");
  await press(window, "Revoke");
  await soon("the revocation is reported", dialogSays(window, "tokens are revoked"));
  const { revocations } = await api("revocations");
  claim("only that user is revoked", revocations.map(({ identity }) => identity).join() === VICTIM);
  await press(window, "Close");
}

// Gives the page's modules a made-up report, because `roomcast dev` starts no gateways.
async function checkGatewayNames(window) {
  const hosts = ["a", "b", "b", "chat-gateway-7d9f8b6c5d-x2k9p", "c.east", "c.west"];
  const report = {
    status: { gateways: [{ id: 20 }] },
    problems: {
      problems: [],
      hosts: hosts.map((host, index) => ({ node: 7 + index, host, gateway: true })),
      config_warnings: [{ text: HOSTILE, nodes: [1, 7] }],
    },
  };
  await window.run(`(async () => {
    const { cluster } = await import("/console/cluster.js");
    const { legendNames, nodeName, withHostNames } = await import("/console/names.js");
    const { showProblems } = await import("/console/problems.js");
    const real = { ...cluster };
    Object.assign(cluster, ${JSON.stringify(report)});
    showProblems();
    self.named = {
      names: [1, 7, 8, 9, 20].map(nodeName).join(),
      legend: legendNames([1, 10, 11, 12]).join(),
      sentence: withHostNames('"my node 7" is on node 7, not node 70; use --node 7'),
      banner: document.getElementById("problems").innerText,
    };
    Object.assign(cluster, real);
    showProblems();
  })()`);
  const { names, legend, sentence, banner } = await until("names", () => window.run("self.named"));
  claim("a legend abbreviates names that stay distinct", legend === "1,…x2k9p,c.east,c.west");
  claim(
    "a configuration warning is shown as text, with its nodes",
    banner.includes(`${HOSTILE}\nReported by node 1 and gateway a.`),
  );
  claim(
    "gateways have distinct names, with or without a host",
    names === "node 1,gateway a,gateway b (8),gateway b (9),gateway 20",
  );
  claim(
    "server text names the host, except in quotes and flags",
    sentence === '"my node 7" is on gateway a, not node 70; use --node 7',
  );
}

async function checkNames(window) {
  for (const view of ["namespaces", "namespace", "room", "explain"]) {
    await show(window, view);
    await soon(`a hostile name stays text: ${view}`, async () =>
      (await shown(window, "main")).includes(HOSTILE),
    );
  }
  const images = await window.run("document.images.length");
  claim(
    "no name became an element",
    images === 0 && (await window.run("document.title")) !== "taken",
  );
}

async function checkUsage(window, api) {
  // The name comes before NAMESPACE, which holds more.
  const [small, pattern] = ["/1-small", `/former-${HOSTILE}*`];
  await api("publish", { namespace: small, rooms: ["lobby"], event: "note" });
  await api("close-namespaces", { namespaces: [small, pattern] });
  await show(window, "namespaces");
  const rows = (name) => shown(window, `table[aria-label=${name}] tbody`);
  await soon("a closed namespace is marked", async () =>
    new RegExp(`^${small}\\s+closed`).test(await rows("Namespaces")),
  );
  claim("the namespaces are counted", (await shown(window, "main")).includes("2 namespaces"));
  await soon("a fence without a namespace is listed, as text", async () =>
    (await rows("Fences")).includes(pattern),
  );
  await window.run(`{ const order = document.querySelector(".filters select");
    order.value = "memory_bytes";
    order.dispatchEvent(new Event("change")); }`);
  await soon("sorting by memory puts the largest namespace first", async () =>
    (await rows("Namespaces")).startsWith(NAMESPACE),
  );
  const { verdict } = await api(`explain?namespace=${small}&identity=ada`);
  claim("an explanation names the fence", verdict.includes(`${small} is closed`));
  const isReported = async () => (await shown(window, "#problems")).includes("split is unfinished");
  await api("begin-split", { namespaces: ["/moving"] });
  await soon("an unfinished split is a problem", isReported);
  await api("abandon-split", {});
  await soon("an abandoned split is not", async () => !(await isReported()));
}

// More rooms than one page holds, each with events and no member.
async function checkRoomsWithoutMembers(window, api) {
  const inbox = (number) => `inbox-${String(number).padStart(2, "0")} ${HOSTILE}`;
  const rooms = Array.from({ length: 60 }, (_, number) => inbox(number));
  await api("publish", { namespace: NAMESPACE, rooms, event: "mail", args: ["first"] });
  await api("publish", { namespace: NAMESPACE, rooms: [inbox(59)], event: "mail", args: ["last"] });
  const { rooms: listed } = await api(`rooms?${new URLSearchParams({ namespace: NAMESPACE })}`);
  claim("by default, the API lists only rooms with members", listed.every(({ count }) => count));
  await show(window, "namespace");
  const list = async () =>
    (await shown(window, "table[aria-label=Rooms] tbody")).replace(/\s+/g, " ");
  await soon("a room without members is listed", async () =>
    (await list()).includes(`${inbox(0)} 0 1`),
  );
  claim("the list has pages", !(await list()).includes(inbox(59)));
  await window.run(`document.querySelector(".halves .pages button:last-child").click()`);
  await soon("the next page counts a room's events", async () =>
    (await list()).includes(`${inbox(59)} 0 2`),
  );
  await press(window, inbox(59));
  await soon("its page shows its history", async () =>
    /"last"[^]*"first"/.test(await shown(window, ".events")),
  );
}

async function checkOverview(window) {
  await show(window, "cluster");
  await soon("the state's use of its limit is shown", async () =>
    /\d % of its limit\s*[\d.]+ \w*B of [\d.]+ \w+/.test(await shown(window, ".overview")),
  );
  const backup = await shown(window, ".overview [data-key='Last good backup']");
  claim("a new cluster has no backup", backup.includes("none recorded"));
  const isPlotted = async () => /node 1\s*\d+ %/.test(await shown(window, "figure:last-child"));
  await soon("the state is plotted", isPlotted, BACK_MS);
  const axes = await window.run(`[...document.querySelectorAll("figure")]
    .map((figure) => figure.querySelector(".axis").textContent)`);
  claim("every plot has a time axis", axes.every((text) => /^(\d\d:\d\d)+$/.test(text)));
}

// Gives the overview made-up reports: a full state, and old backups.
async function checkOverviewOf(window) {
  const [recorded, stale] = [600, 200000].map((age) => ({ backup_age_seconds: age }));
  const cases = [
    [{ state_bytes: 10, state_max_bytes: 100 }, { state_bytes: 95, state_max_bytes: 100 }],
    [{ backup_age_seconds: null, backup_overdue: 1 }, { ...stale, backup_overdue: 1 }, recorded],
    [{ backup_age_seconds: null }, { ...stale, backup_overdue: 1 }],
  ];
  await window.run(`(async () => {
    const { cluster } = await import("/console/cluster.js");
    const { overview } = await import("/console/overview.js");
    const real = cluster.nodes;
    self.overviews = ${JSON.stringify(cases)}.map((members) => {
      cluster.nodes = new Map(members.map((now, id) => [id, { series: { now } }]));
      const nodes = members.map((_, id) => ({ id, up: true }));
      const values = overview({ nodes, gateways: [] }).querySelectorAll("b");
      return [...values].map((b) => b.textContent + (b.className ? "!" : "")).join();
    });
    cluster.nodes = real;
  })()`);
  const [state, newest, overdue] = await until("them", () => window.run("self.overviews"));
  claim("the fullest state is shown, and stands out", state === "95 % of its limit!,none recorded");
  claim("the newest backup of any member is shown", newest === "10 min ago");
  claim("an overdue backup stands out", overdue === "2 days ago!");
}

async function checkRestart(window, node) {
  const markers = () => window.run(`document.querySelectorAll("figure:first-child .start").length`);
  await soon("the plots mark the restart", async () => (await markers()) === 4, BACK_MS);
  const latest = await shown(window, ".starts .start");
  claim("their caption names the node", latest.startsWith(`node ${node} started at`));
  const gaps = await window.run(`[...document.querySelectorAll("figure:first-child .gaps rect")]
    .filter(({ x, width }) => x.baseVal.value > 0 && width.baseVal.value > 0).length`);
  claim("the time without data is shaded", gaps === 1);
  const overview = await shown(window, ".overview > :last-child");
  claim("the overview names the node", new RegExp(`\\d s ago\\s*node ${node}`).test(overview));
  const uptime = await shown(window, `tr[data-key="${node}"] [data-head=Uptime] .away`);
  claim("the node's short uptime stands out", /^\d+ s$/.test(uptime));
  if (options.out) await picture(window, "restarted-node");
}

// Two of three nodes hang; the third one serves the page.
async function checkRootCause(window, clients) {
  await show(window, "cluster");
  const places = await Promise.all(clients.slice(1).map((one) => one.emitWithAck("whereami")));
  const pids = new Set(places.filter(({ node }) => node !== 1).map(({ pid }) => pid));
  const problems = () => shown(window, "#problems");
  const fold = `document.querySelector("#problems li details")`;
  const consequence = "accepts no new clients";
  try {
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    const hasAll = () => window.run(`${fold}?.textContent.includes("${consequence}")`);
    await soon("consequences are folded under their cause", hasAll, BACK_MS);
    const text = await problems();
    claim("the root cause comes first", /^ERROR node \d does not respond/.test(text));
    claim("the fold is closed at first", !text.includes(consequence));
    await window.run(`${fold}.querySelector("summary").click()`);
    await pause(SHOWN_MS);
    claim("an open fold stays open", (await problems()).includes(consequence));
    if (options.out) await picture(window, "root-cause");
  } finally {
    for (const pid of pids) process.kill(pid, "SIGCONT");
  }
  const isWell = async () => (await problems()).includes("No problems found");
  const areBack = () => clients.slice(1).every((one) => one.connected);
  await soon("all is well when the nodes respond again", isWell, BACK_MS);
  await soon("and the clients are back", areBack, BACK_MS);
}

async function checkDeath(window, clients) {
  await show(window, "cluster");
  const places = await Promise.all(clients.slice(1).map((one) => one.emitWithAck("whereami")));
  const kill = async (which) => {
    const place = places.find(({ node }) => which(node));
    process.kill(place.pid, "SIGKILL");
    return place.node;
  };
  const victim = await kill((node) => node !== 1);
  const named = async () =>
    (await shown(window, "#problems")).toLowerCase().includes(`node ${victim} does not respond`);
  await soon("a killed node is named", named);
  if (options.out) await picture(window, "killed-node");
  await soon("and no more when it is back", async () => !(await named()), BACK_MS);
  await checkRestart(window, victim);
  await kill((node) => node === 1);
  const silent = async () => (await shown(window, "#problems")).includes("serves this page");
  await soon("the page says when its own node is gone", silent);
  await soon("and goes on when it is back", async () => !(await silent()), BACK_MS);
}

async function picture(window, name) {
  writeFileSync(join(options.out, `${name}.png`), await window.shoot());
}

// Checks that no view scrolls horizontally at the width of a phone.
async function checkPhone(chromium, url) {
  for (const [size, dark] of [
    [PHONE, false],
    [DESK, true],
  ]) {
    const window = await openWindow(chromium, size, url, dark);
    for (const view of Object.keys(VIEWS)) {
      await show(window, view);
      await pause(1500);
      const wide = await window.run("document.documentElement.scrollWidth > innerWidth");
      if (size === PHONE) claim(`a phone shows all of it: ${view}`, !wide);
      if (options.out) await picture(window, `${view}-${size === PHONE ? "phone" : "dark"}`);
    }
  }
}

process.env.ROOMCAST_RESTART = `${RESTART_S}s`;
const cluster = await startCluster(options.bin);
const browser = await startChromium();
const clients = [];
try {
  for (let index = 0; index < CLIENTS; index += 1) {
    clients.push(await startClient(cluster.url, index));
  }
  const chromium = await connect(browser.address);
  const url = new URL("/console", cluster.url);
  url.port = String(Number(url.port) + API_PORT);
  const api = async (path, body) => {
    const headers = { "content-type": "application/json" };
    const request = body && { method: "POST", headers, body: JSON.stringify(body) };
    const response = await fetch(new URL(`/v1/${path}`, url), request);
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.json();
  };
  const window = await openWindow(chromium, DESK, url.href);
  await window.run(`window.violations = [];
    new ReportingObserver((reports) => violations.push(...reports), { buffered: true }).observe()`);
  await checkNumbers(window, clients);
  await checkEvents(window, clients);
  await checkDelete(window, api);
  await checkGatewayNames(window);
  await checkNames(window);
  await checkUsage(window, api);
  await checkRoomsWithoutMembers(window, api);
  await checkOverview(window);
  await checkOverviewOf(window);
  await checkPhone(chromium, url.href);
  await checkDisconnect(window, clients);
  await checkRevoke(window, api);
  await checkRootCause(window, clients);
  await checkDeath(window, clients);
  claim("the page broke no rule of its own policy", (await window.run("violations.length")) === 0);
  await chromium.call("Browser.close");
} finally {
  for (const client of clients) client.disconnect();
  await browser.stop();
  await cluster.stop();
}
console.log(`console: ${claims.held} held, ${claims.broken} failed`);
process.exitCode = claims.broken === 0 ? 0 : 1;
