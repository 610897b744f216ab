// Runs the manual's code blocks, and renders React elements in jsdom.
import { readFileSync } from "node:fs";
import { transformSync } from "esbuild";
import { JSDOM } from "jsdom";
import { createElement, StrictMode } from "react";

const { window } = new JSDOM("", { pretendToBeVisual: true });
for (const name of ["window", "document", "navigator"]) globalThis[name] ??= window[name];
const { flushSync } = await import("react-dom");
const { createRoot } = await import("react-dom/client");

/** Returns the exports of a page's code block. `declared` has the values that the block only declares, and `modules` its imports. */
export function load(page, file, declared, { modules, marker = "file", suffix = "" }) {
  const [, source] = readFileSync(page, "utf8").split(`<!-- ${marker}: ${file} -->`)[1].match(/```ts\n(.*?)```/s);
  const { code } = transformSync(source + suffix, { loader: "ts", format: "cjs" });
  const scope = { module: {}, require: (name) => modules[name], ...declared };
  new Function(...Object.keys(scope), code)(...Object.values(scope));
  return scope.module.exports;
}

export function mount(t, element) {
  const root = createRoot(document.createElement("div"));
  const render = (next) => flushSync(() => root.render(createElement(StrictMode, null, next)));
  render(element);
  t.after(() => root.unmount());
  return render;
}
