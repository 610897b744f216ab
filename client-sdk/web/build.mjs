// Builds dist/: ES modules with their types, and the bundle for a script tag.
import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { minify } from "terser";

const BUNDLE = "dist/roomcast.min.js";
const GZIPPED_BYTES_MAX = 8192;
/** Properties that only this package uses. The bundle shortens their names, and the search tests the result. */
const INTERNAL = `accept acknowledged canRepeat check checkSize connecting connection dismiss isCustom isJoined isOverflow isSettled joined joining link
  listen memberships notified observer observers oldest onEnd options read received report resumed roster scope
  send session sleep term text through url wait waiting wake when`.split(/\s+/);

rmSync("dist", { recursive: true, force: true });
execFileSync(process.execPath, ["node_modules/typescript/bin/tsc"], { stdio: "inherit" });
const { outputFiles: [bundled] } = await build({
  stdin: { contents: 'import { Client, RoomcastError } from "./index.ts"; globalThis.Roomcast = { Client, RoomcastError };', resolveDir: "src" },
  write: false,
  bundle: true,
  minify: true,
  target: "es2022",
  plugins: [{
    name: "the global of socket.io-client's own bundle",
    setup(plugin) {
      plugin.onResolve({ filter: /^socket\.io-client$/ }, ({ path }) => ({ path, namespace: "global" }));
      plugin.onLoad({ filter: /./, namespace: "global" }, () => ({ contents: "export const io = (...args) => globalThis.io(...args);" }));
    },
  }],
});
const { code } = await minify(bundled.text, {
  ecma: 2020,
  compress: { passes: 3 },
  mangle: { properties: { regex: new RegExp(`^(${INTERNAL.join("|")})$`), builtins: true } },
});
writeFileSync(BUNDLE, `${code}\n`);
copyFileSync("../LICENSE", "LICENSE"); // For `npm pack`.

const bytes = gzipSync(`${code}\n`).length;
console.error(`${BUNDLE}: ${bytes} bytes gzipped`);
if (bytes > GZIPPED_BYTES_MAX) throw new Error(`the bundle may have at most ${GZIPPED_BYTES_MAX} bytes gzipped`);
