// Builds dist/: ES modules with their types, and the bundle for a script tag.
import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const BUNDLE = "dist/roomcast.min.js";
/** About the size of `socket.io-client`. The limit catches a dependency that is bundled by mistake. */
const GZIPPED_BYTES_MAX = 15_000;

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
writeFileSync(BUNDLE, bundled.text);
copyFileSync("../LICENSE", "LICENSE"); // For `npm pack`.

const bytes = gzipSync(bundled.text).length;
console.error(`${BUNDLE}: ${bytes} bytes gzipped`);
if (bytes > GZIPPED_BYTES_MAX) throw new Error(`the bundle may have at most ${GZIPPED_BYTES_MAX} bytes gzipped`);
