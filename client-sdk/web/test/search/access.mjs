// Two rooms whose permission comes and goes: a team's room by a claim, and an order's room by the server's join.
// Each page has a persisted counter for them, which must skip no event across all changes.
// A withdrawn room pauses the counter, as a change of the policy would. Some programs then rely on the client's own retries.
// The permission `members` of a user's room tokens also comes and goes.
import assert from "node:assert/strict";
import { soon } from "./eventually.mjs";
import { needsToken } from "./oracle.mjs";
import { PERMISSIONS } from "./world.mjs";

export class Access {
  /** The users who have the team's claim. */
  #members;
  /** The sockets that the server has put into the order's room. */
  #assigned = new Set();
  /** The users whose room tokens have the permission `members`. */
  #promoted = new Set();
  #removals = 0;
  #withdrawals = 0;
  /** The server makes one change at a time, so that its result is known. */
  #turn = Promise.resolve();

  constructor(run) {
    Object.assign(this, { run, team: `team:${run.id}`, order: `order:${run.id}` });
    this.#members = new Set(run.program.startsInTeam ? run.users : []);
  }

  claims = (user) => ({ teams: this.#members.has(user) ? [this.run.id] : [] });
  /** Whether a user can ever have lacked the claim. */
  canForbidTeam = () => !this.run.program.startsInTeam || this.#withdrawals > 0;
  allowOf = (user) => (this.#promoted.has(user) ? `${PERMISSIONS} members` : PERMISSIONS);
  roomsOf = (page) => (this.#assigned.has(page.id) ? [this.order] : []);
  #post = (route, body) => this.run.cluster.api(route, { namespace: this.run.namespace, ...body });
  #inTurn = (change) => (this.#turn = this.#turn.then(change));

  /** The client must find the new claim by itself. */
  grant({ user }) {
    this.#members.add(user);
  }

  grantAndRenew({ user }) {
    this.#members.add(user);
    return this.#post("renew-tokens", { identity: user });
  }

  withdraw({ user }) {
    this.#members.delete(user);
    this.#withdrawals++;
    return this.#post("renew-tokens", { identity: user });
  }

  changeGrants({ user }) {
    if (!this.#promoted.delete(user)) this.#promoted.add(user);
    this.run.count("changes of room tokens");
    return this.#post("renew-tokens", { identity: user });
  }

  /** Checks that the session has the current room tokens. */
  async checkGrants(page) {
    const isPromoted = this.#promoted.has(page.user);
    for (const room of new Set(page.readers.flatMap(({ rooms }) => rooms).filter(needsToken))) {
      const isCurrent = isPromoted === (await page.client.call("members", room).then(() => true, () => false));
      soon(isCurrent, `${page.name} has an outdated token for ${room}`);
    }
  }

  assign = ({ id }) => id && this.#inTurn(async () => {
    await this.#post("sockets-join", { rooms: [id], join: [this.order] });
    this.#assigned.add(id);
  });

  remove = ({ id }, rooms) => id && this.#inTurn(async () => {
    this.#removals++;
    await this.#post("sockets-leave", { rooms: [id], leave: rooms });
    if (rooms.includes(this.order)) this.#assigned.delete(id);
  });

  checkError(page, rooms, { code }) {
    const canBeForbidden = rooms.includes(this.order) || (rooms.includes(this.team) && this.canForbidTeam());
    assert.ok(code === "removed" ? this.#removals : code === "forbidden" && canBeForbidden, `the guarded counter of ${page.name} fails with ${code}`);
    this.run.count(`subscriptions ended by ${code}`);
  }

  /** Restores all permissions before the last check. */
  async restore(page) {
    this.grant(page);
    await this.assign(page);
  }

  /** Acts as an application would, until the counter runs exactly if it has its permissions. */
  async reconcile(page) {
    const { guarded, user, name } = page;
    if (!guarded.rooms.length) return;
    const lacksTeam = guarded.rooms.includes(this.team) && !this.#members.has(user);
    const isPermitted = !lacksTeam && (!guarded.rooms.includes(this.order) || this.#assigned.has(page.id));
    const awaitsResume = isPermitted && guarded.awaitsResume();
    if (isPermitted && guarded.hasFailed && !awaitsResume) guarded.setRooms(guarded.rooms);
    // The client may have connected with a token from before the change.
    if (awaitsResume || (lacksTeam && !guarded.hasFailed)) await this.#post("renew-tokens", { identity: user });
    soon(isPermitted !== guarded.hasFailed, `the guarded counter of ${name} ${isPermitted ? "has failed" : "runs without its permission"}`);
  }
}
