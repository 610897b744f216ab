// Plays the example in headless Chromium: two tabs, one of them late; the other's node is killed.
//
//   node test.mjs --bin PATH [--out FILE.png] [--dark]
//
// It starts what `make example-stream` starts, on ports and with data of its own, and ends it as
// Ctrl-C does. It exits 0 only when both tabs show every word of the answer once and in order.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { connect, openWindow, startChromium, until } from "../../demo/browser.mjs";

const { values: options } = parseArgs({
  options: {
    bin: { type: "string" },
    out: { type: "string" },
    dark: { type: "boolean", default: false },
  },
});

const file = (name) => fileURLToPath(new URL(name, import.meta.url));
const TEXT = readFileSync(file("answer.txt"), "utf8").trim().split(/\s+/).join(" ");
const FAULTLESS = "0 missed · 0 duplicated";
const START_MS = 60000;
const ANSWER_MS = 90000;
const SIZE = { width: 640, height: 620 };

// Everything that the example starts, and its last words.
async function startExample() {
  const directory = mkdtempSync(join(tmpdir(), "roomcast-stream-"));
  const port = 30100 + Math.floor(Math.random() * 600);
  const command = [options.bin, "dev", "--port", port, "--data-dir", directory];
  const flags = ["-B", file("start.py"), port, ...command].map(String);
  const child = spawn("python3", flags, { stdio: ["ignore", "pipe", "inherit"] });
  let said = "";
  child.stdout.on("data", (text) => {
    said += text;
  });
  const stop = async () => {
    child.kill("SIGINT");
    if (child.exitCode === null && child.signalCode === null) await once(child, "exit");
    rmSync(directory, { recursive: true });
  };
  try {
    const ready = () => /ready: open (\S+)/.exec(said)?.[1];
    return { url: await until("the example is ready", ready, START_MS), stop };
  } catch (error) {
    await stop();
    throw new Error(`${error.message}\n${said}`);
  }
}

async function wordReaches(tab, number) {
  const reached = async () => Number(await tab.text("word")) >= number;
  await until(`word ${number}`, reached, ANSWER_MS);
}

async function play(chromium, url) {
  const first = await openWindow(chromium, SIZE, url, options.dark);
  await first.run("document.getElementById('form').requestSubmit()");
  await wordReaches(first, 40);
  const late = await openWindow(chromium, SIZE, url, options.dark);
  await until("two tabs on two nodes", async () => {
    if ((await first.node()) !== (await late.node())) return true;
    await late.load(url);
    return false;
  });
  await wordReaches(first, 70);
  const killed = await first.node();
  await first.click("kill");
  const back = async () => /^Node \d$/.test(await first.node()) && (await first.node()) !== killed;
  await until("the first tab is at another node", back);
  return { first, late };
}

// How the words came, part by part.
const parts = (tab) =>
  tab.run("[...document.getElementById('text').children].map((part) => part.dataset.how)");

const isWhole = async (tab) => (await tab.text("text")).split(/\s+/).join(" ").trim() === TEXT;

async function judge({ first, late }) {
  const over = (tab) => tab.run("document.getElementById('text').ariaBusy === 'false'");
  for (const tab of [first, late]) await until("the answer's end", () => over(tab), ANSWER_MS);
  const claims = {
    "the first tab shows every word once": await isWhole(first),
    "the late tab shows every word once": await isWhole(late),
    "the first tab counts no fault": (await first.text("faults")) === FAULTLESS,
    "the late tab counts no fault": (await late.text("faults")) === FAULTLESS,
    "the first tab lost its node": (await parts(first)).join() === "live,missed,live",
    "the late tab has read what was there": (await parts(late)).join() === "history,live",
  };
  const broken = Object.keys(claims).filter((claim) => !claims[claim]);
  for (const claim of broken) console.log(`stream: FAILED  ${claim}`);
  for (const tab of [first, late]) {
    const place = `${await tab.node()}, word ${await tab.text("word")}`;
    console.log(`stream: ${place}, ${await tab.text("faults")} (${(await parts(tab)).join(", ")})`);
    if (broken.length) console.log(await tab.text("text"));
  }
  return broken.length === 0;
}

// Both tabs beside each other.
async function compose(chromium, shots) {
  const gap = 24;
  const size = { width: 2 * SIZE.width + 3 * gap, height: SIZE.height + 74 };
  const sheet = await openWindow(chromium, size, "data:text/html,<body></body>");
  const images = Object.entries(shots).map(
    ([caption, png]) => `<figure style="margin:0">
      <figcaption style="margin-bottom:12px">${caption}</figcaption>
      <img src="data:image/png;base64,${png.toString("base64")}" width="${SIZE.width}"
        style="border-radius:12px"></figure>`,
  );
  const colours = options.dark ? "background:#2a2752;color:#e8eaf0" : "background:#dcd8fb";
  await sheet.run(`document.body.style.cssText = "display:flex;gap:${gap}px;margin:14px ${gap}px;" +
    "font:600 17px system-ui,'DejaVu Sans',sans-serif;${colours}";
    document.body.innerHTML = ${JSON.stringify(images.join(""))}`);
  const loaded = "[...document.images].every((image) => image.complete && image.naturalWidth)";
  await until("the pictures", () => sheet.run(loaded));
  return sheet.shoot();
}

const example = await startExample();
const browser = await startChromium();
try {
  const chromium = await connect(browser.address);
  const tabs = await play(chromium, example.url);
  if (options.out) {
    await wordReaches(tabs.first, 120);
    const shots = {
      "One tab: its node was killed in mid-sentence": await tabs.first.shoot(),
      "Another tab, opened late: the same words": await tabs.late.shoot(),
    };
    writeFileSync(options.out, await compose(chromium, shots));
  }
  process.exitCode = (await judge(tabs)) ? 0 : 1;
  await chromium.call("Browser.close");
} finally {
  await browser.stop();
  await example.stop();
}
