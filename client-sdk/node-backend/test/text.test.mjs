import assert from "node:assert/strict";
import { test } from "node:test";
import { Decoder, Encoder } from "socket.io-parser";
import { patternOf } from "../dist/esm/backend/pattern.js";
import { fromEvent, readPacket, toEvent, writePacket } from "../dist/esm/text.js";

test("packets of the default parser are read and written as it does", () => {
  const events = [["a"], ["a", 1, { b: "]" }], ['"],\\', "x"], [7, null], ["ü\n", [[]]], ["bytes", Buffer.from("1"), { deep: [Buffer.from("2")] }]];
  for (const nsp of ["/", "/chat"]) {
    for (const id of [undefined, 0, 12]) {
      for (const data of events) {
        const [text, ...attachments] = new Encoder().encode({ type: 2, nsp, data, id });
        const packet = readPacket(text);
        assert.deepEqual([packet.type, packet.id, packet.expected], [2, id, attachments.length]);
        const event = toEvent({ data: packet.data, attachments });
        assert.equal(event.name, String(data[0]));
        const decoder = new Decoder(), decoded = [];
        decoder.on("decoded", (one) => decoded.push(one));
        for (const message of writePacket(2, nsp, fromEvent(event), event.attachments, id)) decoder.add(message);
        assert.deepEqual([decoded[0].nsp, decoded[0].id], [nsp, id]);
        assert.deepEqual(JSON.stringify(decoded[0].data.slice(1)), JSON.stringify(data.slice(1)));
      }
    }
  }
});

test("an expression for namespaces becomes a pattern that has all of them", () => {
  const patterns = [
    [/^\/game-\d+$/, "/game-*"], [/^\/a\/b\.c/, "/a/b.c*"], [/^\/ab*$/, "/a*"], [/^\/ab?c/, "/a*"], [/^\/ab{2}/, "/a*"],
    [/^\/a|^\/b/, "/*"], [/game/, "/*"], [/^\/Game/i, "/*"], [/^\/(a|b)/, "/*"], [() => true, "/*"],
  ];
  for (const [expression, pattern] of patterns) assert.equal(patternOf(expression), pattern, String(expression));
});
