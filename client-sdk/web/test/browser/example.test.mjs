// Plays the React example against three members and a gateway. Each step continues from the previous one.
// The argument selects the browser: chromium or firefox.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { io } from "socket.io-client";
import { claimPorts } from "../../../../cluster-tests/launchers/launcher.mjs";
import { AUDIENCE, startCluster, until } from "../support/cluster.mjs";
import { startProxy } from "../support/proxy.mjs";
import { buildProject, EXAMPLE, serveProject } from "./project.mjs";
import { openTab, PHONE } from "./tab.mjs";

/** How long a node accepts a token, including the 30 seconds after `exp`. */
const TOKEN_SECONDS = 8;
const SHORT_TIMES = {
  settings: { resume_window: "3s", retention: "3s", retention_min: "3s" },
  flags: ["--ping-interval-ms", "1000", "--ping-timeout-ms", "3000"],
};
const MESSAGES = "article p";
const RELEASES = ["Version 2 is tagged", "The notes are online", "The archives too"];
const NOTICES = ".inbox li p";

const [ACME, GLOBEX] = ["/org-acme", "/org-globex"];
const [, , browserName = "chromium"] = process.argv;
const isChromium = browserName === "chromium";

let cluster, proxy, browser, project, stopServer, url;
let ada, adaAgain, grace, hedy;
const tabs = [];
/** All messages of Acme's chat. */
const said = [];
/** The number of tokens that Hedy's tab has sent over each of its WebSockets. */
const renewals = {};

/** Starts a cluster behind the proxy, and the example's server. They replace the previous ones. */
async function deploy({ flags = [], settings, tokenSeconds, ...size }) {
  stopServer?.();
  cluster?.stop();
  url = `http://127.0.0.1:${(await claimPorts())[0]}`;
  cluster = await startCluster({
    ...size,
    policy: readFileSync(`${EXAMPLE}/server/policy.toml`, "utf8"),
    settings: { cors_origins: [url], ...settings },
    flags: ["--groups", "1", ...flags],
  });
  proxy.nodes = [cluster.nodes[0]];
  stopServer = await serveProject(project, url, {
    API_URLS: cluster.nodes.map(({ api }) => `http://${api}`).join(),
    API_TOKEN: cluster.apiToken,
    JWT_SECRET: cluster.secret,
    JWT_AUDIENCE: AUDIENCE,
    JWT_SECONDS: tokenSeconds - 30,
  });
}

async function open(path) {
  tabs.push(await openTab(browser, url + path));
  return tabs.at(-1);
}

async function signIn(user) {
  const tab = await open(`/?user=${user}`);
  await tab.shows(`#${user} small`, /Online/);
  return tab;
}

async function say(tab, text) {
  await tab.type(text);
  await tab.click("form button");
  said.push(text);
}

const post = async (path) => (await fetch(`${url}/api/${path}`, { method: "POST" })).status;
const allShowTheChat = () => Promise.all([ada, adaAgain, grace].map((tab) => tab.shows(MESSAGES, said)));

/** Sends requests as a user who does not use the page. */
async function withSocket(claims, action) {
  const socket = io(`${cluster.nodes[0].url}/org-${claims.org}`, { auth: { token: cluster.token(claims) }, transports: ["websocket"], forceNew: true });
  await action((...args) => socket.timeout(60_000).emitWithAck(...args)).finally(() => socket.close());
}

let hasFailed = false;
const step = (name, action) => test(name, async () => {
  if (hasFailed) throw new Error("an earlier step has failed");
  await action().catch((error) => {
    hasFailed = true;
    console.error(`The nodes' log: …${cluster.readLog().slice(-4000)}`);
    throw error;
  });
});

/** Only the DevTools protocol can freeze a tab, take it offline and show its frames. */
const devToolsStep = (name, action) => isChromium && step(name, action);

describe(`the packed package in ${browserName}`, () => {
  before(async () => {
    proxy = await startProxy([]);
    browser = await (await import(`./${browserName}.mjs`)).launch();
    project = await buildProject(proxy.url);
    await deploy({ members: 3, gateways: 1, ...SHORT_TIMES, tokenSeconds: TOKEN_SECONDS });
  });

  after(async () => {
    stopServer?.();
    proxy?.close();
    cluster?.stop();
    await browser?.stop();
  });

  test("the plumbing has at most ten lines", () => {
    const lines = readFileSync(`${EXAMPLE}/src/roomcast.ts`, "utf8").split("\n").filter(Boolean);
    assert.ok(lines.length <= 10 && lines.every((line) => line.length <= 120));
  });

  step("presence merges a user's tabs, with the status", async () => {
    hedy = await signIn("hedy");
    hedy.events?.on("Network.webSocketFrameSent", ({ requestId, response }) => {
      if (response.payloadData.includes('["token",')) renewals[requestId] = (renewals[requestId] ?? 0) + 1;
    });
    proxy.nodes = [cluster.nodes[3]];
    [ada, adaAgain, grace] = [await signIn("ada"), await signIn("ada"), await signIn("grace")];
    await grace.run(() => Object.assign(document.querySelector("select"), { value: "Busy" }).dispatchEvent(new Event("change", { bubbles: true })));
    for (const tab of [ada, adaAgain, grace]) await tab.shows(".people small", ["Online · 2 tabs", "Busy", "Offline"]);
  });

  step("messages have verified names and times", async () => {
    const start = Date.now();
    const script = [
      [ada, "Good morning! Is the release ready?"],
      [grace, "Almost. I found one last bug, in relay 70."],
      [adaAgain, "A real one?"],
      [grace, "A moth. It is taped into the logbook now, and all tests pass again."],
      [ada, "Then we ship today. I will kill a node first, to be sure."],
      [grace, "Go ahead. I will keep typing."],
    ];
    for (const [tab, text] of script) {
      await say(tab, text);
      await allShowTheChat();
    }
    await ada.shows("article b", script.map(([tab]) => (tab === grace ? "Grace Hopper" : "Ada Lovelace")));
    const at = await ada.run(() => Date.parse(document.querySelector("article time").dateTime));
    assert.ok(start <= at && at <= Date.now());
  });

  step("notices, gauges and typing indicators arrive", async () => {
    await grace.click("#ada [name=nudge]");
    await ada.click("#alan [name=nudge]");
    for (const tab of [ada, adaAgain]) await tab.shows(NOTICES, "Grace Hopper nudged you.");
    await ada.shows(".gauge b", /^\d+%,\d+%$/);
    // A signal may be dropped. The page trims the spaces from the next message.
    await until(async () => {
      await grace.type(" ");
      return (await ada.texts(".typing"))[0] === "Grace Hopper is typing…";
    });
    await ada.view("wide");
    await ada.view("phone", PHONE);
  });

  step("HTML stays text, and data of the wrong type is not rendered", async () => {
    await withSocket({ sub: "alan@acme", org: "acme" }, async (request) => {
      const wrong = [{ text: {} }, null, Buffer.from("binary")].map((data) => ["publish", "chat:general", "message", data]);
      for (const args of [["status", { text: {} }], ["join", "chat:general"], ...wrong]) assert.ok((await request(...args)).ok);
      await ada.shows(".toast", /validate has rejected/);
      await ada.shows("#alan small", "Online");
    });
    await say(grace, `<img src=x onerror="console.error('injected')"><b>${"w".repeat(100)}</b>`);
    await allShowTheChat();
    await ada.view("error", PHONE);
  });

  for (const [role, index] of [["gateway", 3], ["member", 1]]) {
    step(`messages arrive once and in order through kill -9 of the tabs' ${role}`, async () => {
      const node = cluster.nodes[index];
      await until(() => [...proxy.pairs].filter((pair) => pair.node === node).length >= 3);
      proxy.nodes = role === "gateway" ? [cluster.nodes[1]] : cluster.nodes;
      for (let number = 0; number < 20; number++) {
        await say(grace, `Message ${number} through a killed ${role}`);
        if (number === 7) await node.kill();
      }
      await allShowTheChat();
      await grace.shows(".pending, .problem", []);
      await node.start();
    });
  }

  devToolsStep("an offline tab says so, and then catches up and sends its message", async () => {
    const setOffline = (offline) => grace.call("Network.emulateNetworkConditions", { offline, latency: 0, downloadThroughput: -1, uploadThroughput: -1 });
    await setOffline(true);
    assert.deepEqual(await grace.run(async () => [navigator.onLine, await fetch("/").then(() => true, () => false)]), [false, false]);
    await say(ada, "Are you still there?");
    await ada.shows(MESSAGES, said);
    await grace.shows(".connection", "reconnecting");
    assert.deepEqual(await grace.texts(MESSAGES), said.slice(0, -1));
    await say(grace, "I am in a tunnel.");
    await grace.shows(".pending", /in a tunnel/);
    await grace.view("reconnecting");
    await setOffline(false);
    await allShowTheChat();
    await grace.shows(".pending, .problem", []);
  });

  devToolsStep("a frozen tab outlasts its session and token, catches up, and shows a gap only where events have expired", async () => {
    await ada.shows("#grace small", "Busy");
    await grace.run(() => {
      window.trace = [];
      for (const name of ["freeze", "resume"]) document.addEventListener(name, () => window.trace.push(name));
      setInterval(() => window.trace.push("tick"), 100);
    });
    await grace.call("Page.setWebLifecycleState", { state: "frozen" });
    const expiry = Date.now() + TOKEN_SECONDS * 1000;
    await say(ada, "Sent while the session exists");
    await ada.shows("#grace small", /Away|Offline/);
    // An inbox retains 50 notices.
    const notices = Array.from({ length: 52 }, (_, number) => `Notice ${number}`);
    for (const notice of notices) await cluster.publish("inbox:grace@acme", "notice", notice, { namespace: ACME });
    await ada.shows("#grace small", "Offline");
    await say(ada, "Sent after the session has expired");
    await until(async () => Date.now() > expiry && (await cluster.api(`history?namespace=${ACME}&room=inbox:grace@acme`)).events.length === 50);

    await grace.call("Page.setWebLifecycleState", { state: "active" });
    await allShowTheChat();
    assert.match(await grace.run(() => window.trace.join()), /freeze,resume/);
    await grace.shows(NOTICES, notices.slice(-50).reverse());
    await grace.shows(".inbox .gap", /expired/);
    await grace.shows(".chat .problem", []);
    await ada.shows("#grace small", "Busy");
    await ada.shows(".typing", "");
    await grace.view("gap");
  });

  step("a reload keeps the inbox and the gauges, and scroll-back meets the live messages", async () => {
    const [, disk] = await ada.texts(".gauge b");
    await ada.reload();
    await ada.shows(MESSAGES, said.slice(-30));
    await ada.shows(NOTICES, "Grace Hopper nudged you.");
    await ada.shows(".gauge b", new RegExp(`%,${disk}$`));
    await Promise.all([say(grace, "Sent during the scroll-back"), ada.click(".older")]);
    await allShowTheChat();
    await ada.shows(".older", []);
  });

  step("an inbox has what arrived in its owner's absence, and a closed tab leaves presence", async () => {
    const alan = await signIn("alan");
    await alan.shows(NOTICES, "Ada Lovelace nudged you.");
    await grace.shows(".people small", ["Online · 2 tabs", "Busy", "Online"]);
    await Promise.all([alan.close(), adaAgain.close()]);
    await grace.shows(".people small", ["Online", "Busy", "Offline"]);
  });

  devToolsStep("tokens are renewed without a reconnect", async () => {
    // A renewal is due after half of a token's time, so such a connection has outlasted its first token.
    await until(() => Object.values(renewals).some((count) => count >= 4));
  });

  step("another organisation sees nothing", async () => {
    await cluster.publish("chat:general", "message", "Only for Globex", { namespace: GLOBEX });
    await hedy.shows(`${MESSAGES}, ${NOTICES}`, "Only for Globex");
    await withSocket({ sub: "hedy@globex", org: "globex" }, async (request) => {
      for (const [name, ...args] of [["join"], ["history"], ["presence"], ["publish", "message", "hello"]]) {
        assert.equal((await request(name, "inbox:emmy@globex", ...args)).error?.code, "forbidden");
      }
    });
    const intruder = io(cluster.nodes[0].url + ACME, { auth: { token: cluster.token({ sub: "hedy@globex", org: "globex" }) }, forceNew: true });
    assert.equal((await new Promise((resolve) => intruder.on("connect_error", resolve))).data.code, "forbidden");
    for (const user of ["hedy", "grace"]) assert.equal(await post(`kick?user=${user}&target=alan`), 403);
  });

  step("unread counts follow messages and deletions, also those during an absence", async () => {
    await grace.click("[name=releases]");
    await grace.shows(".chat .empty", "No messages yet.");
    const write = async (text) => {
      await grace.type(text);
      await grace.click("form button");
      await grace.shows(MESSAGES, new RegExp(text));
    };
    await write("Version 2 is tagged");
    await write("The password is moth");
    await ada.shows("nav button", ["#general", "#releases2", "#random"]);
    await ada.view("unread");
    await ada.go("about:blank");
    await write("The notes are online");
    await write("The archives too");
    await grace.click("article:nth-of-type(2) [name=delete]");
    await grace.shows(MESSAGES, RELEASES);
    await ada.go(`${url}/?user=ada`);
    await ada.shows(".badge", "3");
    await ada.click("[name=releases]");
    await ada.shows(`${MESSAGES}, .badge`, RELEASES);
  });

  step("only the author or an administrator deletes a message, and it leaves every screen", async () => {
    const { events: [{ offset }] } = await cluster.api(`history?namespace=${ACME}&room=chat:releases`);
    assert.deepEqual([await post(`delete?user=alan&target=${offset}`), await post(`delete?user=hedy&target=${offset}`)], [403, 404]);
    await ada.click("article [name=delete]");
    for (const tab of [ada, grace]) await tab.shows(MESSAGES, RELEASES.slice(1));
  });

  step("a switch of organisation and a sign-out carry nothing over, without a reload", async () => {
    await ada.run(() => (window.isSamePage = true));
    await ada.type("A draft for Acme");
    await ada.click("[name=switch]");
    await ada.shows(`h1, ${MESSAGES}, ${NOTICES}`, ["globex", "Only for Globex"]);
    assert.equal(await ada.run(() => document.querySelector("input").value), "");
    await Promise.all([hedy.shows("#ada small", "Online"), grace.shows("#ada small", "Offline")]);
    await ada.view("switched", PHONE);
    await ada.click("[name=sign-out]");
    await ada.shows("h1", "Team room");
    await hedy.shows("#ada small", "Offline");
    await ada.view("login");
    await ada.click("[name=alan-acme]");
    await ada.shows(NOTICES, "Ada Lovelace nudged you.");
    await ada.click("[name=releases]");
    await ada.shows(MESSAGES, RELEASES.slice(1));
    await ada.type("Thank you");
    await ada.click("form button");
    await grace.shows("article b", ["Grace Hopper", "Grace Hopper", "Alan Turing"]);
    assert.ok(await ada.run(() => window.isSamePage));
  });

  step("the script-tag bundle continues from each user's stored position", async () => {
    const path = (user) => `/plain.html?user=${user}&url=${proxy.url}${GLOBEX}`;
    const publish = (text) => cluster.publish("chat:general", "message", text, { namespace: GLOBEX });
    const tab = await open(path("emmy"));
    await tab.shows("output, li", "ready");
    await publish("one");
    await tab.shows("li", "one");
    await tab.reload();
    await publish("two");
    await tab.shows("output, li", ["ready", "two"]);
    await tab.go("about:blank");
    await publish("three");
    await tab.go(url + path("hedy"));
    await tab.shows("output, li", "ready");
    await tab.go(url + path("emmy"));
    await tab.shows("output, li", ["ready", "three"]);
  });

  step("a closed tab ends its session without waiting for the expiry", async () => {
    await Promise.all(tabs.map((tab) => tab.close()));
    // From here on, sessions and tokens outlast every wait, so that an expiry cannot make a step pass.
    await deploy({ members: 1, settings: { resume_window: "5m" }, tokenSeconds: 3600 });
    const members = async (away) => (await cluster.api(`members?namespace=${ACME}&room=chat:general&away=${away}`)).members;
    // On a busy machine, Chromium can end a tab before its `pagehide` handler has run.
    await until(async () => {
      const tab = await signIn("alan");
      const [{ id }] = await members(false);
      await tab.close();
      await until(async () => !(await members(false)).length);
      return (await members(true)).every((member) => member.id !== id);
    });
  });

  step("a kicked user sees why, and stays signed out after a reload", async () => {
    [ada, grace] = [await signIn("ada"), await signIn("grace")];
    await ada.click("#grace [name=kick]");
    await grace.shows("h1, .muted", ["You were signed out", "An administrator has ended your session."]);
    await grace.view("kicked");
    await ada.shows("#grace small", /Away|Offline/);
    await grace.reload();
    await grace.shows("h1, .muted", ["You were signed out", "Your session has ended."]);
  });

  test("the consoles have no errors, except for the browser's own reports of the broken connections", () => {
    const outage = isChromium
      ? /^WebSocket (connection to|is already in CLOSING)|^Failed to load resource: (net::ERR_|.*\/socket\.io\/\?)/
      : /^(Firefox can’t establish a connection|The connection to|Cross-Origin Request Blocked).*\/socket\.io\/\?/;
    assert.deepEqual(tabs.flatMap(({ errors }) => errors).filter((text) => !outage.test(text)), []);
  });
});
