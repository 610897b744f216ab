// The oracle's adapter: Socket.IO's own, plus the modelled differences and the meaning of `local` with several servers.
import { Adapter, SessionAwareAdapter } from "socket.io-adapter";
import { EVENT_BYTES_MAX, ROOM_BYTES_MAX, ROOMS_MAX } from "./differences.mjs";
import { sizeOf } from "./values.mjs";

const failure = (code, event) => Object.assign(new Error(code), { name: "RoomcastError", code, event });
const isValid = (room) => room !== "" && Buffer.byteLength(room) <= ROOM_BYTES_MAX && !room.startsWith("roomcast:socket:");

/** `socket.emit` with recovery is a broadcast whose flags lack the `server` that `operations.mjs` adds to the real broadcasts. */
const isDirect = ({ rooms, flags }) => rooms.size === 1 && flags.server === undefined;

function matches(target, options, id, rooms) {
  if (target.differs("directEmit") && isDirect(options)) return options.rooms.has(id);
  const names = target.differs("ownRoom") ? [id, ...rooms] : [...rooms];
  return (!options.rooms.size || names.some((name) => options.rooms.has(name))) && !names.some((name) => options.except.has(name));
}

const withLimits = (Base, target, onError) => class extends Base {
  addAll(id, rooms) {
    const all = new Set([id, ...this.sids.get(id) ?? [], ...rooms]);
    if (all.size - 1 <= ROOMS_MAX && [...rooms].every(isValid)) return super.addAll(id, rooms);
    const error = failure("join"); // roomCount, roomNames
    onError(error);
    this.nsp.sockets.get(id)?._onerror(error);
  }

  broadcast(packet, options) {
    const isLogged = packet.id === undefined && (target.recovery || !options.flags.local);
    if (isLogged && sizeOf(packet.data) > EVENT_BYTES_MAX) onError(failure("too_large", packet.data[0])); // eventSize
    else super.broadcast(packet, options);
  }

  /** Visits sockets in Socket.IO's order, and then the sockets that have left their own room. */
  apply(options, callback) {
    const candidates = new Set();
    super.apply(options, (socket) => candidates.add(socket));
    for (const socket of this.nsp.sockets.values()) candidates.add(socket);
    [...candidates].filter((socket) => matches(target, options, socket.id, socket.rooms)).forEach((socket) => callback(socket));
  }
};

/** Models recoverableSessions. A stored session's rooms can change, so each event remembers its recipients. */
const changingSessions = (target) => class extends SessionAwareAdapter {
  stored(options) {
    return options.flags.local ? [] : this.matching(options);
  }

  matching(options) {
    return [...this.sessions.values()].filter(({ sid, rooms }) => matches(target, options, sid, rooms));
  }

  broadcast(packet, options) {
    const recipients = new Set(this.matching(options).map(({ sid }) => sid));
    this.apply(options, ({ id }) => recipients.add(id));
    super.broadcast(packet, options);
    if (packet.id === undefined) this.packets.at(-1).recipients = recipients;
  }

  restoreSession(pid, offset) {
    const session = this.sessions.get(pid);
    if (!this.sessions.delete(pid)) return null;
    const later = this.packets.slice(this.packets.findIndex(({ id }) => id === offset) + 1);
    return { ...session, missedPackets: later.filter(({ recipients }) => recipients.has(session.sid)).map(({ data }) => data) };
  }

  addSockets(options, rooms) {
    for (const session of this.stored(options)) session.rooms = [...new Set([...session.rooms, ...rooms])];
    super.addSockets(options, rooms);
  }

  delSockets(options, rooms) {
    for (const session of this.stored(options)) session.rooms = session.rooms.filter((room) => !rooms.includes(room));
    super.delSockets(options, rooms);
  }

  disconnectSockets(options, close) {
    for (const { pid } of this.stored(options)) this.sessions.delete(pid);
    super.disconnectSockets(options, close);
  }
};

const withServers = (Base) => class extends Base {
  apply(options, callback) {
    const { local, server } = options.flags;
    super.apply(options, (socket) => {
      if (!local || socket.home === server) callback(socket);
    });
  }
};

export function oracleAdapter(target, onError) {
  let adapter = Adapter;
  if (target.recovery) adapter = target.differs("recoverableSessions") ? changingSessions(target) : SessionAwareAdapter;
  if (target.modelled) adapter = withLimits(adapter, target, onError);
  return target.servers > 1 ? withServers(adapter) : adapter;
}
