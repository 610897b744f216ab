// Room tokens that the server wants renewed, and those that a pending publish needs.
import assert from "node:assert/strict";
import { it } from "node:test";
import { becomes, codesOf, concurrently, failsWith, follow, gate, record, startFixture, unique, until } from "./fixture.mjs";

const { cluster, user, history, hasMembers } = await startFixture();

/** Returns a user whose room tokens grant `allow`, except for the room `denied`. `asked` lists the requests for them. */
async function holder(t, allow = "history publish") {
  const ada = await user(t, {
    async getToken({ room, bypassCache }) {
      if (!room) return cluster.token({ sub: ada.sub });
      const token = room === ada.denied ? null : cluster.token({ sub: ada.sub, room_grant: { room, allow: ada.allow } });
      ada.asked.push(bypassCache);
      await ada.delay;
      return token;
    },
  });
  return Object.assign(ada, { allow, asked: [], room: unique("dm:") });
}

const renew = ({ sub }) => cluster.api("renew-tokens", { identity: sub });
const mayPublish = ({ client, room }) => client.publish(room, "n").then(() => true, () => false);
const publishTwo = ({ client, room }) => Promise.all([1, 2].map((value) => client.publish(room, "n", value)));

concurrently("renew-tokens", () => {
  it("changes the permissions of a room token, and ends a denied room", async (t) => {
    const ada = await holder(t, "history");
    const seen = await follow(ada.client, ada.room);
    for (const allow of ["history publish", "history"]) {
      ada.allow = allow;
      await renew(ada);
      await until(async () => (await mayPublish(ada)) === allow.includes("publish"), 10_000);
    }
    ada.denied = ada.room;
    await renew(ada);
    await becomes(() => [codesOf(seen), seen.gaps, ada.asked], [["forbidden"], [], [false, true, true, true]]);
    await hasMembers(ada.room, 0);
  });

  it("also replaces the room token of a client that was away", async (t) => {
    const ada = await holder(t);
    const [seen, { id }] = [await follow(ada.client, ada.room), ada.client.state.get()];
    ada.denied = ada.room;
    await ada.offline(() => renew(ada));
    await becomes(() => [codesOf(seen), ada.client.state.get().id], [["forbidden"], id]);
  });

  it("also replaces a room token that was on its way", async (t) => {
    const [ada, { open, opened }] = [await holder(t), gate()];
    ada.delay = opened;
    const seen = record(ada.client, ada.room);
    await until(() => ada.asked.length);
    ada.denied = ada.room;
    await renew(ada);
    await until(() => ada.sent("token").length);
    open();
    await until(() => seen.errors.length, 10_000);
  });
});

concurrently("pending publishes outlast their room's subscription", () => {
  /** Publishes twice, and unsubscribes at once. */
  const publishAndLeave = (ada, { unsubscribe }) => [publishTwo(ada), unsubscribe()][0];
  async function assertStored({ room }, published) {
    await published;
    assert.deepEqual(await history(room), [1, 2]);
    await hasMembers(room, 0);
  }

  it("without a further token, and do not extend that to a later publish", async (t) => {
    const ada = await holder(t);
    await assertStored(ada, publishAndLeave(ada, await follow(ada.client, ada.room)));
    await failsWith(ada.client.publish(ada.room, "n"), "forbidden");
    assert.equal(ada.asked.length, 1);
  });

  it("before its join", async (t) => {
    const ada = await holder(t);
    await assertStored(ada, publishAndLeave(ada, record(ada.client, ada.room)));
  });

  for (const isLost of [false, true]) {
    it(`while the session is ${isLost ? "lost" : "away"}`, async (t) => {
      const ada = await holder(t);
      const [seen, { id }] = [await follow(ada.client, ada.room), ada.client.state.get()];
      let published;
      await ada.offline(async () => {
        published = publishAndLeave(ada, seen);
        if (isLost) await cluster.api("disconnect-sockets", { rooms: [id] });
      });
      await assertStored(ada, published);
    });
  }

  it("in a provisional session", async (t) => {
    const ada = await holder(t);
    ada.client.close();
    await assertStored(ada, publishAndLeave(ada, await follow(ada.client, ada.room)));
  });

  it("if another of its rooms is forbidden", async (t) => {
    const ada = await holder(t);
    ada.denied = unique("dm:");
    const seen = record(ada.client, [ada.room, ada.denied]);
    await assertStored(ada, publishTwo(ada));
    assert.deepEqual(codesOf(seen), ["forbidden"]);
  });

  it("but not a removal", async (t) => {
    const ada = await holder(t);
    await follow(ada.client, ada.room);
    let rejected;
    await ada.offline(() => cluster.api("sockets-leave", { rooms: [ada.room], leave: [ada.room] }).then(() => {
      rejected = failsWith(ada.client.publish(ada.room, "n"), "forbidden");
    }));
    await rejected;
    assert.equal(ada.asked.length, 1);
  });
});
