// Checks the version that a node states (docs/reference/versions.md).

/** The oldest nodes that have everything this package uses. */
const NEEDED = "0.5";

/** Describes the problem if a server is too old. The bundle's size limit keeps the text short. */
export function describeMismatch(address: string | undefined, stated: string | null | undefined): string | undefined {
  if (stated && stated.localeCompare(NEEDED, "en", { numeric: true }) >= 0) return;
  return `${address} runs Roomcast ${stated ?? "0.4 or earlier"}; expected: ${NEEDED} or later. Upgrade the nodes.`;
}
