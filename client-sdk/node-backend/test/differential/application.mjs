// The server side of a program: the middleware and the handlers, which record what they see and execute operations.
import { execute } from "./operations.mjs";
import { reasonOf, tagOf } from "./values.mjs";

const EVENT_NAMES = ["event", "message", "7", "0", "é \"\\"];

/** Returns the socket's client, and notes the index of the socket's server as `socket.home`. */
function identify(run, socket) {
  const client = run.clients[socket.handshake.auth.client], { kind, namespaces } = run.deployment;
  socket.home = kind === "plain" ? client.home : namespaces.indexOf(socket.nsp);
  return client;
}

export async function admit(run, socket, next) {
  const client = identify(run, socket), { attempt, recovering } = socket.handshake.auth;
  if (client.onPlaced) await client.onPlaced(socket.home);
  run.record("handlers", "middleware", client.index, socket.handshake.query.client);
  let ops = client.plan.middleware ?? [];
  if (recovering && run.target.differs("recoveryMiddlewares")) ops = ops.filter(({ op }) => op === "join" || op === "pause");
  if (run.target.recovery && run.target.differs("directEmit")) ops = ops.filter(({ op }) => op !== "emit");
  if (!recovering) run.name(client, socket.id);
  await execute({ run, socket, id: `middleware ${client.index}.${attempt}` }, ops);
  run.active = socket.nsp;
  next(client.plan.rejectedOnce && attempt === 1 ? Object.assign(new Error("rejected"), { data: { attempt } }) : undefined);
}

/** Each of these listeners has its own trace, because their order against handlers depends on how TCP splits the data. */
function observe(run, socket, index) {
  socket.onAny((...event) => {
    if (event[0] !== "barrier") run.record(`incoming ${index}`, ...event);
  });
  socket.onAnyOutgoing((name, ...args) => {
    const { id, server, stream = "" } = tagOf(args);
    if (name === "barrier" || (server !== socket.home && run.target.differs("perProcess"))) return;
    if (!String(name).startsWith("large")) run.record(`outgoing ${index}${stream}`, name, id);
  });
  socket.use(([name, ...args], next) => {
    if (name !== "barrier") run.record(`socket.use ${index}`, name);
    const { id, rejected } = tagOf(args);
    next(rejected ? Object.assign(new Error("rejected"), { id }) : undefined);
  });
  socket.on("error", (error) => {
    if (error.name === "RoomcastError" && error.event === undefined) run.record(`rejected joins ${index}`, "error");
    if (error.id === undefined) return;
    run.record("handlers", "error", error.id);
    run.pass(error.id);
  });
}

function handleDisconnect(run, socket, client) {
  socket.on("disconnecting", (reason) => { socket.isKicked = reason === "server namespace disconnect"; });
  for (const hook of ["disconnecting", "disconnect"]) {
    socket.on(hook, (reason) => {
      const id = `${hook} ${client.index}.${client.attempt}`;
      const mayLag = run.unordered && run.target.differs("perProcess");
      run.record(run.unordered ? id : "handlers", id, reasonOf(reason), mayLag || run.rooms(socket.rooms, socket.id));
      // Socket.IO selects missed events by a session's last rooms, and not by its rooms at the time of each event.
      const ops = client.plan[hook]?.filter(({ op }) => !run.target.recovery || (op !== "join" && op !== "leave"));
      client.recoverable = run.target.recovery && !reason.includes("namespace disconnect");
      if (!run.unordered) run.spawn(execute({ run, socket, id }, ops));
    });
  }
}

export function serve(run, socket) {
  const client = identify(run, socket), id = `connection ${client.index}.${client.attempt}`;
  client.remote = socket;
  client.recoverable = false;
  run.active = socket.nsp;
  run.name(client, socket.id);
  run.record("handlers", id, run.nameOf(socket.id), { recovered: socket.recovered }, run.rooms(socket.rooms, socket.id), run.data(socket));
  observe(run, socket, client.index);
  handleDisconnect(run, socket, client);
  socket.on("barrier", (ack) => ack());
  socket.on("note", (tag) => run.pass(tag.id));
  for (const name of EVENT_NAMES) {
    socket.on(name, (...args) => {
      const { id, stream } = tagOf(args), ack = args.find((arg) => typeof arg === "function");
      run.record(`handlers${stream ?? ""}`, name, id);
      run.spawn(execute({ run, socket, id, stream, ack }, run.handlers.get(id)));
      run.pass(id);
    });
  }
  const isInSetup = run.target.recovery && !socket.recovered && run.target.differs("setup");
  run.spawn(execute({ run, socket, id }, client.plan.connection?.filter(({ op }) => !isInSetup || op !== "closeTransport")));
  run.pass(id);
}
