// With `node --import`, makes a program and its ES modules take this directory's packages.
import { readFileSync } from "node:fs";
import { register } from "node:module";
import { URL } from "node:url";
import { isMainThread } from "node:worker_threads";

const manifest = new URL("package.json", import.meta.url);
const names = Object.keys(JSON.parse(readFileSync(manifest, "utf8")).dependencies);

// Node.js runs the hook in another thread, which loads this file again.
if (isMainThread) register(import.meta.url);

export function resolve(specifier, context, next) {
  const isOurs = names.some((name) => specifier === name || specifier.startsWith(`${name}/`));
  return next(specifier, isOurs && !context.parentURL?.includes("/node_modules/") ? { ...context, parentURL: manifest.href } : context);
}
