// Reads a room: every event once and in order, those that were there before and those to come.
//
// `take(how, event, body)` gets each. It came as "history" (older than this page), as "missed"
// (while the connection was gone) or "live". The client itself remembers the last offset and brings
// it back when it reconnects; if its session has ended by then, we read on behind that offset.

const ANSWER_MS = 5000;
const PAUSE_MS = 200;

export function read(socket, room, events, take) {
  let last;
  let how;
  // Live events that wait until those before them are read; null when none have to.
  let waiting = null;
  // The live copy of an event can arrive before or after the history that contains it.
  const seen = new Set();

  const pass = (event, body, offset) => {
    if (seen.has(offset)) return;
    seen.add(offset);
    last = offset;
    take(how, event, body);
  };

  for (const event of events) {
    socket.on(event, (body, offset) => {
      if (waiting) waiting.push([event, body, offset]);
      else pass(event, body, offset);
    });
  }

  socket.on("connect", async () => {
    if (!socket.recovered) waiting ??= [];
    how = last ? "missed" : "history";
    // After a recovery we are in the room still, and the answer comes behind all that was missed.
    const joined = await ask(socket, "join", room);
    if (joined && (!waiting || (await readHistory()))) how = "live";
  });

  async function readHistory() {
    for (let more = true; more;) {
      const page = await ask(socket, "history", room, { after: last });
      if (!page) return false;
      for (const { event, args, offset } of page.events) {
        pass(event, args[0], offset);
      }
      more = page.more;
    }
    for (const [event, body, offset] of waiting) pass(event, body, offset);
    waiting = null;
    return true;
  }
}

// Asks again while the cluster cannot answer. Null when the connection goes: the next asks anew.
export async function ask(socket, ...request) {
  const { engine } = socket.io;
  while (socket.connected && socket.io.engine === engine) {
    const answer = await socket.timeout(ANSWER_MS).emitWithAck(...request).catch(() => null);
    if (answer && !answer.error) return answer;
    await new Promise((done) => setTimeout(done, PAUSE_MS));
  }
  return null;
}
