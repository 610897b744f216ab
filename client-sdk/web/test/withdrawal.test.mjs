// Permissions that a change of the cluster's document withdraws, and that a later change can give back.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Scope } from "../dist/scope.js";
import { becomes, codesOf, dataOf, failsWith, follow, NO_RECOVERY, serially, startFixture, unique, until, watch } from "./fixture.mjs";
import { AUDIENCE } from "./support/cluster.mjs";

const RIGHTS = "join publish history presence";
const policyOf = ({ role = "agent", rights = RIGHTS, namespace = "/desk", connect = "true", guests = true } = {}) => `["${namespace}"]
connect = ${connect}
"open:*" = "${RIGHTS}"
"ticket:*" = { allow = "${rights}", when = { role = "${role}" } }
"inbox:*" = { allow = "join", when = { role = "${role}" } }
${guests ? `["${namespace}".guests]\n"open:*" = "${RIGHTS}"` : ""}
`;
const { cluster, user } = await startFixture({ policy: policyOf() });

const agent = (t, options) => user(t, { namespace: "/desk", claims: { role: "agent" }, ...options });
const send = (room, value) => cluster.publish(room, "n", value, { namespace: "/desk" });
const retryingOf = ({ errors }) => errors.map(({ code, retrying }) => [code, retrying]);

/** Runs an action while the document has a mistake. */
async function during(mistake, action) {
  await cluster.apply({ policy: policyOf(mistake), settings: mistake.settings });
  try {
    await action();
  } finally {
    await cluster.apply({ policy: policyOf(), settings: { jwt_audience: AUDIENCE } });
  }
}

/** Lets the client's sleeps pass at once, and moves its clock instead. Returns their lengths. */
function skipSleeps(t) {
  const [sleeps, now] = [[], performance.now.bind(performance)];
  t.mock.method(performance, "now", () => sleeps.reduce((sum, ms) => sum + ms, now()));
  t.mock.method(Scope.prototype, "sleep", async (ms) => void sleeps.push(ms));
  return sleeps;
}

serially("after a mistake in the policy is corrected", () => {
  it("a subscription, a store and a member list continue, with exactly the missed events", async (t) => {
    const [ada, ticket, other] = [await agent(t), unique("ticket:"), unique()];
    const [seen, kept] = [await follow(ada.client, ticket, { onResume: () => seen.log.push("resumed") }), await follow(ada.client, other)];
    const [store, members] = [await watch(ada.client.room(ticket)), await watch(ada.client.presence(ticket))];
    const errors = () => [store, members].map(({ get }) => get().error?.code);
    for (const round of [0, 1]) {
      await send(ticket, "before");
      await becomes(() => dataOf(store.get()).at(-1), "before");
      await during({ role: "agnet" }, async () => {
        await becomes(() => [seen.errors.length, errors()], [round + 1, ["forbidden", "forbidden"]]);
        const joins = ada.sent("join").length;
        await Promise.all([send(ticket, "missed"), send(other, round)]);
        await until(() => ada.sent("join").length >= joins + 3);
        assert.deepEqual([seen.log.at(-1), store.get().ready, members.get().members], ["before", false, []]);
      });
      await becomes(() => [seen.log.at(-1), errors(), members.get().members.length], ["resumed", [undefined, undefined], 1]);
    }
    await send(ticket, "live");
    await becomes(() => seen.log, ["before", "missed", "resumed", "before", "missed", "resumed", "live"]);
    await becomes(() => dataOf(store.get()), ["before", "missed", "before", "missed", "live"]);
    assert.deepEqual([retryingOf(seen), kept.log, ada.errors, ada.wire.connections], [Array(2).fill(["forbidden", true]), [0, 1], [], 1]);
  });

  it("a subscription without the history reports a gap", async (t) => {
    const [ada, inbox] = [await agent(t), unique("inbox:")];
    const seen = await follow(ada.client, inbox);
    await during({ role: "agnet" }, () => until(() => seen.errors.length).then(() => send(inbox, "missed")));
    await becomes(() => seen.log, ["gap"]);
    await send(inbox, "live");
    await becomes(() => seen.log, ["gap", "live"]);
  });

  for (const [session, options] of [["recovered", {}], ["lost", NO_RECOVERY]]) {
    it(`several rooms continue in order, and the pause blocks no publish, if the session is ${session} meanwhile`, async (t) => {
      const [ada, ticket, open] = [await agent(t, options), unique("ticket:"), unique()];
      const seen = await follow(ada.client, [ticket, open]);
      await ada.offline(() => cluster.apply({ policy: policyOf({ role: "agnet" }) }).then(() => send(ticket, 1)));
      await during({ role: "agnet" }, async () => {
        await until(() => seen.errors.length);
        await ada.client.publish(open, "n", 2);
        await ada.offline(() => send(ticket, 3));
        await ada.reaches("connected");
      });
      await becomes(() => seen.log.filter((item) => item !== "gap"), [1, 2, 3]);
      assert.deepEqual(retryingOf(seen), [["forbidden", true]]);
    });
  }

  it("a member list continues that had lost only the permission presence", async (t) => {
    const [ada, bob, ticket] = [await agent(t), await agent(t), unique("ticket:")];
    const members = await watch(ada.client.presence(ticket));
    await during({ rights: "join" }, async () => {
      await follow(bob.client, ticket);
      await becomes(() => [members.get().error?.code, members.get().members], ["forbidden", []]);
      const reads = ada.sent("presence").length;
      await until(() => ada.sent("presence").length > reads);
      assert.ok(members.states.every((state) => state.members.length < 2));
    });
    await becomes(() => [members.get().error, members.get().members.length], [undefined, 2]);
  });

  for (const [code, mistake, options] of [
    ["forbidden", { connect: '{ when = { role = "agnet" } }', guests: false }],
    ["rejected", { namespace: "/dsek" }],
    ["token_missing", { guests: false }, { getToken: undefined }],
    ["token_invalid", { settings: { jwt_audience: "other" } }],
  ]) {
    it(`a connection continues that was rejected with ${code}`, async (t) => {
      const [ada, room] = [await agent(t, options), unique()];
      const seen = await follow(ada.client, room);
      await during(mistake, async () => {
        // Only a connect verifies a token.
        if (mistake.settings) ada.proxy.cut();
        await becomes(() => retryingOf(ada), [[code, true]]);
        await assert.rejects(ada.client.publish(room, "n", "rejected"), { code });
        const { connections } = ada.wire;
        await send(room, "missed");
        await until(() => ada.wire.connections > connections);
        assert.deepEqual([ada.client.state.get().status, ada.client.state.get().error.code, seen.log], ["reconnecting", code, []]);
      });
      await ada.reaches("connected");
      await send(room, "live");
      await becomes(() => [seen.log, seen.errors, codesOf(ada)], [["missed", "live"], [], [code]]);
    });
  }

  it("a first join and a first connect stay rejected, and unsubscribe ends the retries", async (t) => {
    const [ada, late, ticket] = [await agent(t), await agent(t), unique("ticket:")];
    const paused = await follow(ada.client, ticket);
    let sleeps;
    await during({ role: "agnet" }, async () => {
      await until(() => paused.errors.length);
      paused.unsubscribe();
      sleeps = skipSleeps(t);
      await failsWith(follow(ada.client, ticket), "forbidden");
    });
    const joins = ada.sent("join").length;
    ada.client.close();
    await during({ connect: "false", guests: false }, () => failsWith(follow(late.client, ticket), "forbidden"));
    assert.deepEqual([sleeps, ada.sent("join").length, late.client.state.get().status, late.wire.connections], [[], joins, "failed", 1]);
  });
});

serially("a user who stays excluded", () => {
  const assertBounded = (sleeps) => {
    const minutes = sleeps.reduce((sum, ms) => sum + ms) / 60_000;
    assert.ok(sleeps.length <= 34 && minutes > 29 && minutes <= 33 && Math.max(...sleeps) <= 180_000, `${sleeps.map(Math.round)}`);
  };
  /** The deadline of `until` is on the clock that `skipSleeps` moves. */
  const ends = (condition) => until(condition, 2_100_000);

  it("asks for a room for half an hour, with one request each time and no further tokens", async (t) => {
    let tokens = 0;
    const ada = await agent(t, { getToken: ({ room }) => (tokens++, room ? null : cluster.token({ sub: "excluded", role: "agent" })) });
    const seen = await follow(ada.client, [unique("ticket:"), unique()]);
    const [sleeps, joins] = [skipSleeps(t), ada.sent("join").length];
    await during({ role: "other" }, () => ends(() => seen.errors.length === 2));
    assertBounded(sleeps);
    assert.deepEqual([retryingOf(seen), ada.sent("join").length - joins, tokens], [[["forbidden", true], ["forbidden", undefined]], sleeps.length + 2, 3]);
  });

  it("connects for half an hour, and then fails", async (t) => {
    const ada = await agent(t);
    const seen = await follow(ada.client, unique());
    const sleeps = skipSleeps(t);
    await during({ connect: "false", guests: false }, () => ends(() => ada.client.state.get().status === "failed"));
    assertBounded(sleeps);
    assert.deepEqual([retryingOf(ada), codesOf(seen), ada.wire.connections], [[["forbidden", true], ["forbidden", undefined]], ["forbidden"], sleeps.length + 2]);
  });
});
