import assert from "node:assert/strict";
import { test } from "node:test";
import { application, heard, stranger, until } from "./world.mjs";

test("joinAfter replays what a client has missed, or reports the gap", async (t) => {
  const io = await application(t, (io, roomcast) => {
    io.of("/after").on("connection", async (socket) => {
      socket.emit("joined", await roomcast.joinAfter(socket, "news", socket.handshake.auth.after), socket.rooms.has("news"));
    });
  });
  const visit = async (after) => {
    const socket = stranger(t, "/after", { auth: { meta: true, after } });
    const [news, gaps, joins] = ["news", "roomcast:gap", "joined"].map((event) => heard(socket, event));
    await until(() => joins.length);
    return { news, verdict: [joins[0][0].complete, joins[0][1], gaps.length] };
  };
  const first = await visit("not an offset");
  assert.deepEqual(first.verdict, [false, true, 1]);
  for (const number of [1, 2, 3]) io.of("/after").to("news").emit("news", number);
  await until(() => first.news.length === 3);
  const second = await visit(first.news[0][1].offset);
  assert.deepEqual([second.verdict, second.news.map(([number]) => number)], [[true, true, 0], [2, 3]]);
});
