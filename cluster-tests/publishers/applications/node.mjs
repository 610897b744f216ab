// The contract's application in Node.js. Its argument names the publisher.
import console from "node:console";
import { once } from "node:events";
import { createServer } from "node:http";
import process from "node:process";
import { createInterface } from "node:readline";
import { ServerClient } from "../../../client-sdk/web/dist/server/index.js";
import { createAdapter, Emitter, Server } from "../../backends/packages.mjs";

const nodes = process.env.NODES.split(","), namespaces = process.env.NAMESPACES.split(","), token = process.env.TOKEN, ports = [];

/** Each function returns one publisher's `emit` for a namespace. */
const PUBLISHERS = {
  emitter() {
    const emitter = new Emitter({ nodes, token });
    return (namespace) => (name, text) => emitter.of(namespace).to("listeners").emit(name, text);
  },
  adapter: () => async (channel) => {
    const http = createServer(), io = new Server(http, { adapter: createAdapter({ nodes, token, channel }) });
    await once(http.listen(0, "127.0.0.1"), "listening");
    ports.push(http.address().port);
    return (name, text) => io.emit(name, text);
  },
  client() {
    const client = new ServerClient({ url: nodes.map((node) => `http://${node}`), token });
    return (namespace) => (name, text) => client.of(namespace).publish("listeners", name, text);
  },
};

const open = PUBLISHERS[process.argv[2]](), queues = new Map();
for (const namespace of namespaces) queues.set(namespace, { emit: await open(namespace), last: Promise.resolve() });
console.log("ready", ...ports.map(String));

for await (const line of createInterface(process.stdin)) {
  const [command, namespace, name, text] = line.split(" "), queue = queues.get(namespace);
  if (!queue) console.log("pong");
  else if (command === "flush") {
    const emitter = new Emitter({ nodes, token, channel: name, bridge: true }, namespace);
    emitter.to("empty").emit("copied");
    void emitter.flush(namespace).then(() => console.log("pong"));
  } else {
    queue.last = queue.last.then(() => queue.emit(name, text)).then(() => `returned ${name}`, ({ code }) => `raised ${name} ${code}`).then(console.log);
  }
}
