// Compares the traces of two runs.

/** Lists the first mismatch of each trace. */
function mismatches(oracle, actual) {
  // eventSize: the adapter does not have to deliver an event that it has reported.
  const excused = actual.target.kind === "adapter" ? [...actual.tooLarge].map((name) => JSON.stringify(name)) : [];
  const linesOf = (run, trace) => (run.traces.get(trace) ?? []).filter((line) => !excused.some((name) => line.startsWith(name)));
  return [...new Set([...oracle.traces.keys(), ...actual.traces.keys()])].flatMap((trace) => {
    const expected = linesOf(oracle, trace), seen = linesOf(actual, trace);
    const index = (expected.length > seen.length ? expected : seen).findIndex((_, at) => expected[at] !== seen[at]);
    return index < 0 ? [] : [{ trace, index, expected, seen, isIncomplete: index === seen.length }];
  });
}

/** Waits until the target has observed as much as the oracle. Rejects if the observations differ. */
export async function agree(oracle, actual) {
  let found;
  await actual.until("the observations of the oracle", () => {
    found = mismatches(oracle, actual);
    return !found.length || found.some(({ isIncomplete }) => !isIncomplete);
  });
  if (found.length) throw new Error("the observations differ");
}

export function firstDifference(oracle, actual) {
  const found = mismatches(oracle, actual), first = found.find(({ isIncomplete }) => !isIncomplete) ?? found[0];
  if (!first) return "";
  const { trace, index, expected, seen } = first;
  const show = (lines) => lines.slice(index, index + 2).map((line) => line.slice(0, 300)).join("\n       then: ") || "(nothing)";
  return `trace "${trace}", entry ${index}:\n  Socket.IO: ${show(expected)}\n     target: ${show(seen)}`;
}
