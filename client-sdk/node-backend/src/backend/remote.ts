import { RoomcastError } from "../errors.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { privateRoom, visible } from "../rooms.js";
import { within } from "../sending.js";
import type { Connections } from "./connections.js";
import type { Handshakes, SocketKey } from "./handshakes.js";
import { DEADLINE_MS, listSockets, type Listed } from "./listing.js";
import type { Uplink } from "./uplink.js";

/** The connected sockets of other processes. */
export class RemoteSockets {
  constructor(private readonly uplink: Uplink, private readonly connections: Connections, private readonly handshakes: Handshakes) {}

  /** Returns the sockets of a target, in the form that Socket.IO expects of an adapter. */
  find(namespace: string, target: Required<Target>, withHandshakes = false): Promise<{ id: string }[]> {
    const { reads } = this.connections, reading = this.read(namespace, target, withHandshakes);
    reads.add(reading);
    return reading.finally(() => reads.delete(reading));
  }

  private async read(namespace: string, target: Required<Target>, withHandshakes: boolean): Promise<{ id: string }[]> {
    const { uplink, handshakes } = this, except = new Set(target.except);
    // An operation without effect. After it, our node has everything that any process had committed before.
    const nobody = [privateRoom("")];
    await within(DEADLINE_MS, uplink.operations.request({ namespace, socketsLeave: { target: { rooms: nobody }, rooms: nobody } }, "background"));
    const all = await listSockets(uplink, namespace, target.rooms);
    if (uplink.isClosed) uplink.report(new RoomcastError("closed", "fetchSockets lacks the sockets of other processes: the server is closed"));
    const listed = all.filter(({ connected, rooms }) => connected && !rooms.some((room) => except.has(room)));
    // A socket can connect here, or end, while the handshakes are fetched.
    const remote = () => listed.filter((socket) => this.isRemote(socket));
    if (withHandshakes) await handshakes.fetch(namespace, remote().map(keyOf));
    return remote().map((socket) => {
      const { id, rooms, data } = socket;
      return { id, rooms: visible(rooms), data: data ? JSON.parse(data) as unknown : {}, handshake: handshakes.of(keyOf(socket)) };
    });
  }

  private isRemote({ id, location: { connection, nodeId } }: Listed): boolean {
    const { connections } = this, isOwn = connections.entering.has(id) || (connections.get(id)?.generation ?? -1) >= connection;
    return !isOwn && !connections.hasEnded(id, connection) && !this.uplink.routes.isDead(nodeId);
  }
}

const keyOf = ({ id, location }: Listed): SocketKey => [id, location.connection];
