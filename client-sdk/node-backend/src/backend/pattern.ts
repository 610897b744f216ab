/** The namespaces that an expression can mean, as the nodes write it: what it begins with, and `*`. */
export function patternOf(name: unknown): string {
  if (!(name instanceof RegExp) || name.flags.includes("i") || name.source.includes("|")) return "/*";
  const begins = /^\^((?:\\[/.-]|[\w/-])*)(?![?*{])/.exec(name.source)?.[1]?.replaceAll("\\", "") ?? "";
  return begins.startsWith("/") ? `${begins}*` : "/*";
}
