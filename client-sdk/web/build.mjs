// Builds dist/: ES modules with their types, a CommonJS copy for Jest, and the bundle for a script tag.
import { execFileSync } from "node:child_process";
import { copyFileSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const BUNDLE = "dist/roomcast.min.js";
/** About the size of `socket.io-client`. The limit catches a dependency that is bundled by mistake. */
const GZIPPED_BYTES_MAX = 16_500;

rmSync("dist", { recursive: true, force: true });
execFileSync(process.execPath, ["node_modules/typescript/bin/tsc"], { stdio: "inherit" });

// Node.js and bundlers take the ES modules even for `require`, so that a program has one `RoomcastError`.
const files = readdirSync("dist", { recursive: true });
for (const file of files.filter((name) => name.endsWith(".d.ts"))) cpSync(`dist/${file}`, `dist/cjs/${file}`);
const commonJs = { format: "cjs", outbase: "dist", outdir: "dist/cjs", target: "es2022", allowOverwrite: true };
await build({ ...commonJs, entryPoints: files.filter((name) => name.endsWith(".js")).map((name) => `dist/${name}`) });
// These packages have no CommonJS build.
const licences = ["jose/LICENSE.md", "asn1js/LICENSE", "@peculiar/utils/LICENSE"].map((file) => `${file}:\n${readFileSync(`node_modules/${file}`, "utf8")}`);
const banner = { js: `/*! Contains code under these licences.\n${licences.join("\n")}*/` };
await build({ ...commonJs, entryPoints: ["dist/server/signer.js"], bundle: true, external: ["../errors.js", "../wire.js"], banner });
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');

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
