// Plays the steps of a program. A barrier follows each step, so the effects of different steps never race.
import { agree } from "./compare.mjs";
import { execute } from "./operations.mjs";

/** Waits until the handlers have finished and their effects have reached every client and server. */
async function barrier(run) {
  await run.until("handlers, acknowledgements and upgrades", () => !run.running && run.isQuiet());
  for (const { index, socket, remote } of run.clients) {
    const isEnding = !socket?.connected || !(run.oracle ?? run).client(index).remote?.connected;
    if (isEnding) await run.until(`the disconnect of client ${index}`, () => !socket?.connected && !remote?.connected);
  }
  const { namespaces } = run.deployment;
  for (const sender of run.active ? [run.active] : namespaces) {
    const number = ++run.barriers;
    sender.emit("barrier", number);
    if (namespaces.length > 1) sender.serverSideEmit("barrier", number);
    for (const [index, other] of namespaces.entries()) if (other !== sender) await run.passes(`server ${index} ${number}`);
    for (const { index } of run.connected()) await run.passes(`client ${index} ${number}`);
  }
  if (namespaces.length === 1 || !run.target.differs("perProcess")) return;
  // A socket's next event also brings the room changes of other processes.
  for (const { index, socket } of run.connected()) socket.emit("barrier", () => run.pass(`rooms ${index} ${run.barriers}`));
  for (const { index } of run.connected()) await run.passes(`rooms ${index} ${run.barriers}`);
}

const STEPS = {
  async send(run, client, id, step) {
    for (const [index, event] of (step.burst ?? []).entries()) client.send(`${id}.${index}`, event);
    client.send(id, step);
    await run.passes(id);
  },
  /** Operations that no client event has caused. */
  timer: (run, client, id, { ops }) => run.spawn(execute({ run, socket: client.remote, id }, ops)),
  /** All clients send at once. Only the order per sender is defined, so each sender has its own traces. */
  async chatter(run, _, id, { count, to }) {
    const ops = [{ op: "broadcast", to }, { op: "ack" }, { op: "emit" }], clients = run.connected();
    run.active = undefined;
    for (let number = 1; number <= count; number++) {
      for (const client of clients) client.send(`${id}.${client.index}.${number}`, { ops, stream: ` from ${client.index}` });
    }
    for (const { index } of clients) await run.passes(`${id}.${index}.${count}`);
  },
  leave: (_, client) => void client.socket.disconnect(),
  async cut(run, client, id, { inFlight }) {
    client.stopReceiving();
    client.recoverable = run.target.recovery;
    await execute({ run, socket: client.remote, id }, inFlight);
    client.cut();
    await run.until("the disconnect after a cut", () => !client.remote.connected);
  },
};

async function connect(oracle, actual, number) {
  const on = async (run, home) => {
    await run.client(number).connect(home);
    await barrier(run);
  };
  // The nodes choose among several backends. The chosen backend's middleware waits while the oracle plays with the same choice.
  if (actual.deployment.kind === "backend" && actual.target.servers > 1) actual.client(number).onPlaced = (home) => on(oracle, home);
  else await on(oracle);
  await on(actual);
  await agree(oracle, actual);
}

async function perform(oracle, actual, id, step) {
  if (!oracle.client(step.client).socket.connected) return;
  for (const run of [oracle, actual]) {
    const client = run.client(step.client);
    run.active = client.remote.nsp;
    await STEPS[step.step](run, client, id, step);
    await barrier(run);
  }
  await agree(oracle, actual);
}

/** Plays each step on the oracle and then on the target. Rejects at the first step after which they differ. */
export async function play(oracle, actual, steps) {
  for (const { index } of oracle.clients) await connect(oracle, actual, index);
  for (const [index, step] of steps.entries()) {
    if (!oracle.client(step.client).socket.connected) await connect(oracle, actual, step.client);
    await perform(oracle, actual, `step ${index}`, step);
  }
  // Reveals what disconnected clients have missed, and leaves no session for the next program.
  for (const client of [...oracle.clients, ...actual.clients]) client.plan = { ...client.plan, connection: [] };
  for (const { index, recoverable } of oracle.clients) if (recoverable) await connect(oracle, actual, index);
  for (const { index } of oracle.clients) await perform(oracle, actual, "end", { step: "leave", client: index });
}
