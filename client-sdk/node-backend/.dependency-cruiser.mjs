// The layers of src/, from the lowest to the highest. A file imports only from lower layers, and that includes types.
// A lower layer calls a higher one through an interface that the lower layer defines, such as `LinkHandler` or `Host`.

const SHARED = [
  ["Errors and values", "errors mismatch options own progress sending text versions"],
  ["Addresses and credentials; the private members of other libraries; reports of waiting", "access internals waits"],
  ["Connections to the API port", "nodes"],
  ["Room names; reads a namespace's events", "rooms follower"],
  ["Repeats an API call at one node after the other", "caller"],
  ["The queue of one namespace", "lane"],
  ["The queues of all namespaces", "outbox"],
  ["The records of adapter servers, and the limit of their queues", "cluster/records cluster/backlog"],
  ["Encodes records", "cluster/codec"],
  ["Copies an emitter's operations to adapter servers", "cluster/relay"],
  ["`Emitter`", "emitter"],
  ["Connects adapter servers with `useRoomcast`", "bridge"],
];

const ADAPTER = [
  ["One server's connection to the log; the queue of one client", "cluster/channel cluster/queue"],
  ["The other servers; past records; delivery in log order", "cluster/peers cluster/journal cluster/delivery"],
  ["Requests to the other servers", "cluster/requests"],
  ["What the namespaces of a server share", "cluster/hub"],
  ["Replays a session", "cluster/recovery"],
  ["The sessions of a namespace", "cluster/sessions"],
  ["The adapter of a namespace", "cluster/adapter"],
  ["`createAdapter`", "cluster"],
];

const BACKEND = [
  ["Helpers without a connection", "batches codec data expiring handlers identity pattern phase quiet request routes startup upstream"],
  ["One call of `Backend.Serve`; the options; the proxy for clients", "stream options forward"],
  ["One stream after the other", "link"],
  ["What waits to be written to the stream", "operations outgoing"],
  ["The registered namespaces", "namespaces"],
  ["This process's connection to the cluster", "uplink"],
  ["One socket's packets and rooms; the sessions in the log", "channel membership listing"],
  ["One socket", "connection"],
  ["All sockets of this process, and the checks that a new one passes", "connections connecting engine guards"],
  ["The handshakes of other processes' sockets", "handshakes"],
  ["The other processes, and their sockets", "processes remote"],
  ["Takes a client through the middlewares", "admissions"],
  ["Completes a connect; stops gracefully", "setup shutdown"],
  ["Assembles these parts", "application"],
  ["Attaches the application to namespaces and HTTP servers", "adapter http"],
  ["`useRoomcast`", "install"],
].map(([job, files]) => [job, files.replace(/\S+/g, "backend/$&")]);

const pathOf = (layers) => `^src/(${layers.flatMap(([, files]) => files.split(" ")).join("|")})\\.ts$`;

/** One rule for each layer that lies on `base`. */
const rulesOf = (layers, base = []) => layers.map((layer, index) => ({
  name: `only-lower-layers (${layer[0]})`,
  severity: "error",
  from: { path: pathOf([layer]) },
  to: { path: "^src/", pathNot: ["^src/protocol/", pathOf([...base, ...layers.slice(0, index)])] },
}));

export default {
  forbidden: [
    ...rulesOf(SHARED),
    ...rulesOf(ADAPTER, SHARED),
    ...rulesOf(BACKEND, SHARED),
    { name: "every-file-has-a-layer", severity: "error", from: {}, to: { path: "^src/", pathNot: ["^src/protocol/", pathOf([...SHARED, ...ADAPTER, ...BACKEND])] } },
    { name: "every-file-is-used", severity: "error", from: { path: "^src/index\\.ts$" }, to: { path: "^src/", pathNot: "^src/protocol/", reachable: false } },
    // An import that the tool cannot resolve would escape the rules above.
    { name: "every-import-resolves", severity: "error", from: {}, to: { path: "^\\.", couldNotResolve: true } },
  ],
  options: { tsPreCompilationDeps: true, doNotFollow: "node_modules|^src/protocol/" },
};
