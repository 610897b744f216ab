// Finds the version of the copy of a library that has created an object. A framework may bring its own copy.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

/** Each library's main file, the way from there to its manifest, and its exported classes. */
const LIBRARIES = {
  "socket.io": [/socket\.io[^/\\]*[/\\](dist|lib)[/\\]index\.js$/, "../..", ["Server"]],
  "socket.io-adapter": [/socket\.io-adapter[/\\]dist[/\\]index\.js$/, "../..", ["Adapter"]],
  "engine.io": [/engine\.io[/\\]build[/\\]engine\.io\.js$/, "../..", ["Server", "uServer"]],
  "@grpc/grpc-js": [/grpc-js[/\\]build[/\\]src[/\\]index\.js$/, "../../..", ["ChannelCredentials"]],
} as const;

export type Library = keyof typeof LIBRARIES;

/** `object` is an instance or a prototype. A bundled library has no manifest, and therefore no version. */
export function versionOf(library: Library, object: object): string | undefined {
  const [main, root, classes] = LIBRARIES[library];
  for (const [file, module] of Object.entries(createRequire(process.execPath).cache)) {
    if (!main.test(file)) continue;
    const exported = Object(module?.exports) as Record<string, unknown>, manifest = join(file, root, "package.json");
    const isOwn = classes.map((name) => exported[name] ?? exported).some((type) => (
      typeof type === "function" && Boolean(type.prototype) && (object instanceof type || object === type.prototype)));
    if (isOwn && existsSync(manifest)) return (JSON.parse(readFileSync(manifest, "utf8")) as { version?: string }).version;
  }
  return undefined;
}
