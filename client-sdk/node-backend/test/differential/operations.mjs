// Executes the operations of one handler. The handler stays synchronous until an operation returns a promise.
import { setImmediate, setTimeout } from "node:timers/promises";
import { DATA_BYTES_MAX, ROOMS_MAX } from "./differences.mjs";
import { describe, eventOf, valuesOf } from "./values.mjs";

/** The timeouts of events that the clients ignore, and of events that they acknowledge. */
const SHORT_MS = 5, LONG_MS = 45_000;

export async function execute(handler, ops = []) {
  const { run } = handler;
  for (const [index, op] of ops.entries()) {
    // An acknowledgement or an upgrade in progress would race with the end of the connection.
    if (/^(disconnect|closeTransport)/.test(op.op) && !run.isQuiet()) await run.until("acknowledgements and upgrades", () => run.isQuiet());
    const other = op.on === undefined ? undefined : run.client(op.on).remote;
    const socket = other?.connected && other.home === handler.socket.home ? other : handler.socket;
    const waiting = OPERATIONS[op.op]({ ...handler, socket, id: `${handler.id}/${index}` }, op);
    if (waiting) await waiting;
  }
}

function roomsOf(run, rooms = [], many = 0) {
  const names = rooms.map((room) => (room.idOf === undefined ? room : run.client(room.idOf).id ?? "nobody"));
  // The generated names go in the middle, so that a list that is split has members in more than one part.
  names.splice(1, 0, ...Array.from({ length: many }, (_, index) => `room ${index}`));
  return run.deployment.kind === "plain" && run.target.differs("roomNames") ? names.map(String) : names;
}

function audience({ run, socket }, { fromSocket, to, except, local, manyRooms }) {
  const rooms = roomsOf(run, to, manyRooms);
  let operator = (fromSocket ? socket : socket.nsp).except(roomsOf(run, except));
  if (rooms.length) operator = operator.to(rooms); // emptyRooms
  // With several servers, a disconnected session is not local to any of them.
  const includesSessions = run.target.servers === 1 && !run.target.differs("localSessions");
  if (local && (includesSessions || !run.clients.some(({ recoverable }) => recoverable))) operator = operator.local;
  if (run.deployment.kind === "plain") operator.flags.server = socket.home;
  return operator;
}

function events({ id, socket, stream }, op, reply) {
  const count = op.bytes ? 1 : op.count ?? 1, tag = { server: socket.home, stream, reply };
  return Array.from({ length: count }, (_, index) => eventOf(op, { id: index ? `${id}#${index}` : id, ...tag }));
}

/** With recovery, Socket.IO sends the event to the room of the socket's ID. Only the socket itself can acknowledge it. */
function canAsk({ run, socket, id }) {
  if (!socket.connected || !run.target.recovery || run.target.differs("directEmit")) return socket.connected;
  return run.decide(id, () => socket.rooms.has(socket.id) && socket.adapter.rooms.get(socket.id).size === 1);
}

const indexOf = (socket) => socket.handshake.auth.client;

const OPERATIONS = {
  emit(context, op) {
    // An event of any size is dropped after `disconnect()`, so the limit need not be reported.
    if (op.bytes && context.socket.isKicked && context.run.target.differs("eventSize")) return;
    for (const event of events(context, op)) context.socket.emit(...event);
  },
  broadcast(context, op) {
    for (const event of events(context, op.manyRooms ? { ...op, count: 1 } : op)) audience(context, op).emit(...event);
  },
  ack({ ack, id }, op) {
    ack?.(...op.bytes ? eventOf(op, { id }) : valuesOf(op.value));
  },
  join({ run, socket }, { rooms, manyRooms }) {
    socket.join(roomsOf(run, rooms, manyRooms));
  },
  async awaitJoin({ run, socket }, { rooms }) {
    await socket.join(roomsOf(run, rooms));
  },
  leave({ run, socket }, { room }) {
    socket.leave(roomsOf(run, [room])[0]);
  },
  data({ run: { target }, socket, id }, { key, length = 0 }) {
    if (length > DATA_BYTES_MAX && target.differs("dataSize") && (target.recovery || target.servers > 1)) return;
    if (socket.connected || id.startsWith("middleware")) socket.data[key] = [id, "d".repeat(length)];
  },
  inspect({ run, socket, id }) {
    const transport = run.clients[indexOf(socket)].plan.transport === "upgrade" ? "either" : socket.conn.transport.name;
    run.record("handlers", id, socket.connected, run.rooms(socket.rooms, socket.id), run.data(socket), transport);
    const ids = [...socket.nsp.sockets.keys()];
    if (run.target.servers === 1) run.record("handlers", id, run.rooms(ids), run.rooms(socket.adapter.rooms.keys(), ...ids));
  },
  pause: (_, { kind }) => ({ microtask: () => Promise.resolve(), immediate: setImmediate, timer: () => setTimeout(2) })[kind](),
  ask(context, op) {
    if (!canAsk(context)) return;
    const { run, socket } = context, reply = op.ignored ? "never" : op.withEvents && "with events";
    for (const event of events(context, op, reply)) {
      const { id } = event.at(-1);
      run.open.add(id);
      if (reply === "with events") run.open.add(`after ${id}`);
      (op.ignored ? socket.timeout(SHORT_MS) : socket).emit(...event, (...args) => {
        if (op.ignored) run.record(`timeout ${context.id}`, args[0]?.message);
        else run.record(`incoming ${indexOf(socket)}`, "ack", id, ...args);
        run.pass(id);
      });
    }
  },
  async emitWithAck(context, op) {
    if (canAsk(context)) context.run.record("handlers", context.id, await context.socket.emitWithAck(...events(context, op)[0]));
  },
  askAll(context, op) {
    const { run, id } = context, [event] = events(context, op, op.ignored && "never");
    run.open.add(id);
    audience(context, op).timeout(op.ignored ? SHORT_MS : LONG_MS).emit(...event, (error, responses) => {
      // Without recipients, a short timeout races with the count of the recipients.
      run.record(`acks ${id}`, op.ignored ? "ignored" : error?.message, responses.map(describe).sort());
      run.pass(id);
    });
  },
  awaitAcks: ({ run }) => run.until("acknowledgements", () => !run.open.size),
  async fetchSockets(context, op) {
    const { run, socket, id } = context;
    const found = (await audience(context, op).fetchSockets()).map((each) => {
      const hasHandshake = each.home === socket.home || !run.target.differs("remoteHandshake");
      return [run.nameOf(each.id), run.rooms(each.rooms, each.id), run.data(each), hasHandshake && indexOf(each)];
    });
    run.record("handlers", id, run.target.servers > 1 ? found.sort() : found);
  },
  socketsJoin(context, op) {
    const { run, socket: { adapter }, id } = context;
    const isNearLimit = () => [...adapter.sids.values(), ...[...adapter.sessions?.values() ?? []].map(({ rooms }) => new Set(rooms))]
      .some(({ size }) => size + op.rooms.length > ROOMS_MAX);
    if (!run.target.differs("roomCount") || !run.decide(id, isNearLimit)) audience(context, op).socketsJoin(roomsOf(run, op.rooms));
  },
  socketsLeave(context, op) {
    audience(context, op).socketsLeave(roomsOf(context.run, op.rooms));
  },
  disconnect({ socket }, { close }) {
    socket.disconnect(close);
  },
  async closeTransport({ run, socket }) {
    if (!socket.connected) return;
    // Gives the client an offset that follows the last change of its rooms.
    if (run.target.recovery) socket.nsp.emit("barrier", 0);
    socket.conn.close();
    await run.until("the disconnect after conn.close()", () => !socket.connected);
  },
  disconnectSockets(context, op) {
    const { run, id } = context;
    // Several servers run their disconnect handlers concurrently, so those handlers only record.
    run.unordered = run.target.servers > 1;
    audience(context, op).disconnectSockets(op.close);
    if (!run.unordered) return undefined;
    const connected = () => run.clients.filter(({ remote }) => remote?.connected).length, remaining = run.decide(id, connected);
    return run.until("disconnectSockets", () => connected() <= remaining).then(() => { run.unordered = false; });
  },
};
