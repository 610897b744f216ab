// Checks the version that a node states (docs/reference/versions.md).

/** The oldest nodes that have everything this package uses. */
const NEEDED = "0.5";

export const VERSION_HEADER = "roomcast-version";
export const MISMATCH = "version_mismatch";

/** Describes the problem if a node is too old. Pass only responses that certainly come from a node. */
export function describeMismatch(address: string, stated: string | undefined): string | undefined {
  if (stated !== undefined && /^\d+\.\d+/.test(stated) && stated.localeCompare(NEEDED, "en", { numeric: true }) >= 0) return undefined;
  const found = stated ?? `0.4 or earlier (or a proxy removes the header ${VERSION_HEADER})`;
  return `the node at ${address} runs Roomcast ${found}, but this @roomcast/backend needs ${NEEDED} or later; upgrade the nodes, and restart this process`;
}
