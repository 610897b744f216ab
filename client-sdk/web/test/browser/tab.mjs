// A tab of either browser, with the actions and assertions of a user.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { setTimeout as sleep } from "node:timers/promises";
import { WAIT_MS } from "./wire.mjs";

const WIDE = { width: 1040, height: 640 };
export const PHONE = { width: 375, height: 760 };

export async function openTab(browser, url) {
  /** Uncaught exceptions, and the console's errors and warnings. */
  const errors = [];
  const page = await browser.openPage((text) => errors.push(text));
  /** Runs a function in the page. */
  const run = (action, ...args) => page.evaluate(`(${action})(...${JSON.stringify(args)})`);
  const tab = {
    ...page, errors, run,
    texts: (selector) => run((selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent), selector),
    click: (selector) => run((selector) => document.querySelector(selector).click(), selector),
    async type(text) {
      await run(() => document.querySelector("input").focus());
      await page.insertText(text);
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
      await page.resize(size);
      assert.ok(await run(() => document.documentElement.scrollWidth <= innerWidth), `the page is wider than ${size.width} pixels`);
      const { SHOTS } = process.env;
      if (SHOTS) {
        await sleep(700); // For the animations.
        mkdirSync(SHOTS, { recursive: true });
        writeFileSync(join(SHOTS, `${name}.png`), await page.screenshot(), "base64");
      }
      await page.resize(WIDE);
    },
  };

  await page.resize(WIDE);
  await tab.go(url);
  return tab;
}
