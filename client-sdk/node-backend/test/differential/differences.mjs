// The differences from Socket.IO that the tester allows. Each title is a bullet under "What is different" in the README.
export const EVENT_BYTES_MAX = 1_000_000, ROOMS_MAX = 1999, ROOM_BYTES_MAX = 255, DATA_BYTES_MAX = 4096;

const modelled = (title, how, scope) => ({ title, treatment: "modelled in the oracle", how, ...scope });
const normalised = (title, how) => ({ title, treatment: "normalised", how });
const notGenerated = (title, how) => ({ title, treatment: "not generated", how });

/** Code that accounts for a difference names its key, as in `target.differs("roomNames")`. */
export const differences = {
  eventSize: modelled("A broadcast is limited to `event_bytes_max`.",
    "The oracle reports the event and does not send it. The adapter may either deliver or report an event near or above the limit. "
    + "Programs emit no large event to a socket after its `disconnect()`."),
  slowClient: notGenerated("A client that does not read is disconnected.", "Clients read, and events stay below the limit."),
  namespaces: notGenerated("A process can name 65,536 namespaces.", "A program has one namespace."),
  middlewareTime: notGenerated("The middlewares of a connect have `backend_call_timeout`.", "Middlewares wait for milliseconds."),
  outage: notGenerated("A process waits while the cluster cannot commit.", "No node fails."),
  roomCount: modelled("A socket can join at most 1,999 rooms.",
    "The oracle rejects the whole join. `socketsJoin` stays below the limit, and a broadcast names at most 16,000 rooms."),
  roomNames: modelled("Room names are strings of 1 to 255 bytes.",
    "The oracle converts numbers to strings, and rejects empty, long and reserved names."),
  ownRoom: modelled("A socket is always addressed by its ID.", "The oracle matches `to` and `except` against the ID as well as the rooms."),
  emptyRooms: notGenerated("`to([])` selects no socket.", "Programs call `to` only with rooms. `omissions.test.mjs` covers the empty list."),
  fetchTime: notGenerated("`fetchSockets` takes a round trip.", "No other handler runs while a handler awaits."),
  secure: notGenerated("`handshake.secure` follows `X-Forwarded-Proto`.", "Clients use neither TLS nor that header. `tls.test.mjs` covers both."),
  remoteHandshake: normalised("The `handshake` of another process's socket is a JSON copy.",
    "Only the handshakes of local sockets are recorded, because a process on a busy machine can respond too late."),
  dataSize: notGenerated("`socket.data` is stored as JSON of at most 4,096 bytes.", "Larger data needs one process and no recovery."),
  recoveryMiddlewares: modelled("Middlewares also run when a client recovers its session.",
    "The oracle has `skipMiddlewares: false`. During a recovery, middlewares neither emit nor use `socket.data`."),
  connectFirst: normalised("A client's `connect` event precedes all other events.", "`connect` has a trace of its own."),
  setup: notGenerated("A session is recoverable only after its first `connection` handlers have ended.",
    "With recovery, those handlers close no transport. `limits.test.mjs` covers a break during them."),
  recoveryOffset: notGenerated("Recovery works even if the client has received no event.", "Each client receives a barrier event first."),
  recoverableSessions: modelled("`socketsJoin`, `socketsLeave` and `disconnectSockets` also affect recoverable sessions.",
    "The oracle applies them to its stored sessions, unless they are `local`.", { adapterToo: true }),
  localSessions: notGenerated("`local` selects only connected sockets.", "Programs do not use `local` while a session awaits its recovery."),
  directEmit: modelled("With recovery, `socket.emit` reaches only that socket.",
    "The oracle addresses the socket. Middlewares do not call `socket.emit` with recovery, because Socket.IO drops such an event."),
  perProcess: normalised("`io.sockets.sockets`, `adapter.rooms` and `onAnyOutgoing` cover only this process.",
    "The maps are recorded only with one server. `onAnyOutgoing` records only the events that the socket's own server emitted."),
  broadcastAcks: notGenerated("Acknowledgements from the sockets of other processes arrive together.",
    "Either all clients acknowledge a broadcast or none does."),
  volatile: notGenerated("Volatile broadcasts are not ordered against other events.", "Socket.IO drops volatile events depending on timing."),
  conn: notGenerated("Each namespace of a client has its own `socket.conn`.",
    "A client uses one namespace. Handlers use only `close()` and `transport.name`."),
  guards: notGenerated("`allowRequest` and `io.engine.use` run for each connect to a namespace.", "Only life-cycle programs use them, and only for temporary failures."),
  transportOptions: notGenerated("Transport options belong to the nodes.", "Servers have the default transport options."),
  clientLimits: notGenerated("The nodes limit what clients send.", "Clients send small events with few arguments."),
  auth: notGenerated("The nodes interpret `auth.subscriber`, `auth.recovery` and `auth.ack`.", "Clients use other keys."),
  close: notGenerated("`io.close()` waits until the clients have left.", "Life-cycle programs compare only the state after a stop."),
  crash: notGenerated("After a crash, `disconnect` handlers do not run.", "Life-cycle programs have no `disconnect` handlers."),
};
