// The client's side of docs/reference/events.md.

import type { RoomcastError } from "./errors.js";
import { Membership, type Memberships } from "./membership.js";
import { ignore, Scope } from "./scope.js";
import { createStore } from "./store.js";
import type { Member, PresenceState, Store, User } from "./types.js";

export const EMPTY_PRESENCE: PresenceState<never, never> = { members: [], users: [], ready: false };

/** `status_at` is the server's time of the status, if the member has one. */
type WireMember = Member & { status_at?: number };

/** A page of members, or a diff. */
interface Changes {
  room?: string;
  from?: string;
  offset: string;
  more?: boolean;
  next?: string | null;
  members?: WireMember[];
  join?: WireMember[];
  leave?: string[];
  away?: string[];
  back?: string[];
  update?: WireMember[];
}

/** Each socket's member, and the time of its status. */
type Sockets = Map<string, [member: Member, statusAt: number]>;

function apply(sockets: Sockets, changes: Changes): void {
  const put = ({ id, identity = null, data = null, state, status, status_at = 0 }: WireMember) =>
    sockets.set(id, [{ id, identity, data, state, status: status ?? undefined }, status === null ? 0 : status_at]);
  const change = (id: string, fields: Partial<WireMember>) => {
    const [member, status_at] = sockets.get(id) ?? [];
    if (member) put({ ...member, status_at, ...fields });
  };
  changes.leave?.forEach((id) => sockets.delete(id));
  (changes.members ?? changes.join)?.forEach(put);
  changes.away?.forEach((id) => change(id, { state: "away" }));
  changes.back?.forEach((id) => change(id, { state: "connected" }));
  changes.update?.forEach((fields) => change(fields.id, fields));
}

const order = (a: string, b: string) => +(a > b) - +(a < b);
const rank = ({ state, status }: Member) => 2 * +(state === "away") + +(status === undefined);

/** The result depends only on the members, so that all clients show the same. */
function list(sockets: Sockets): PresenceState {
  const members = [...sockets.values()]
    .sort(([a, aTime], [b, bTime]) => order(a.identity ?? "", b.identity ?? "") || rank(a) - rank(b) || bTime - aTime || order(a.id, b.id))
    .map(([member]) => member);
  const users: (User & { sockets: Member[] })[] = [];
  for (const member of members) {
    const last = users.at(-1);
    if (last?.identity && last.identity === member.identity) last.sockets.push(member);
    else users.push({ ...member, sockets: [member] });
  }
  return { members, users, ready: true };
}

/** Joins a room, and reports its members until the scope ends. */
function watch(memberships: Memberships, scope: Scope, room: string, set: (state: PresenceState) => void): void {
  const { connection } = memberships;
  const sockets: Sockets = new Map();
  let offset: string | undefined;
  let hasAllPages = false;
  let isSubscribed = false;
  let loading: Scope | undefined;

  const take = (changes: Changes) => {
    apply(sockets, changes);
    offset = changes.offset;
    if (hasAllPages) set(list(sockets));
  };
  const read = (attempt: Scope, query: { after?: string; page?: string }) => {
    const acknowledged = (reply: Changes) => {
      if (query.page && reply.offset !== offset) return subscribe();
      if (!query.page && reply.members) sockets.clear();
      isSubscribed = true;
      membership.withdrawal = undefined;
      hasAllPages = !reply.next;
      take(reply);
      if (reply.next) read(attempt, { page: reply.next });
    };
    // A list that has had an offset has lost its permission. Another one has never had it.
    const failed = (error: RoomcastError) => attempt.reason ?? (offset ? membership.deny([room], error) : scope.end(error));
    membership.read(attempt, "presence", [room, query], { acknowledged }).catch(failed);
  };
  const subscribe = () => {
    isSubscribed = false;
    loading?.end();
    read((loading = new Scope(membership.term)), { after: hasAllPages ? offset : undefined });
  };

  const membership: Membership = new Membership(memberships, scope, [room], {
    joining: () => (isSubscribed = false),
    joined: subscribe,
    resumed: subscribe,
    paused(error) {
      isSubscribed = hasAllPages = false;
      set({ ...EMPTY_PRESENCE, error });
    },
  });
  scope.add(connection.observers, {
    notified({ event, args }) {
      const diff = args[0] as Changes | undefined;
      if (event !== "presence" || diff?.room !== room || !isSubscribed) return;
      if (diff.more || diff.from !== offset) subscribe();
      else take(diff);
    },
  });
  memberships.add(membership);
}

/** Returns a function that finds a room's member list. A socket has one subscription per room, so the room's watchers share a store. */
export function rosters(memberships: Memberships): (room: string) => Store<PresenceState> {
  const { connection } = memberships;
  const stores = new Map<string, Store<PresenceState>>();

  const create = (room: string) => {
    const [store, set] = createStore<PresenceState>(EMPTY_PRESENCE, connection.report, (scope) => {
      scope.onEnd(connection.scope.onEnd(scope.end));
      watch(memberships, scope, room, set);
      scope.onEnd((error) => {
        stores.delete(room);
        connection.link?.send("presence", [room, { end: true }], ignore);
        set({ ...EMPTY_PRESENCE, error });
      });
    });
    stores.set(room, store);
    return store;
  };
  return (room) => stores.get(room) ?? create(room);
}
