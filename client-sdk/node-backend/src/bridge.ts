// Connects the adapter servers and the `useRoomcast` processes of one application during a migration.
import type { Namespace } from "socket.io";
import type { Adapter, BroadcastOptions, Room } from "socket.io-adapter";
import type { Emitter } from "./emitter.js";
import { isRoomName } from "./rooms.js";
import { within } from "./sending.js";

export interface BridgeOptions {
  /** Whether broadcasts also reach the application's processes of the other kind: adapter servers or `useRoomcast`. */
  bridge?: boolean | undefined;
}

const CLOSE_MS = 5000;

export async function flushBridge(emitter: Emitter | undefined): Promise<void> {
  if (emitter) await within(CLOSE_MS, emitter.flush());
}

/** Extends an adapter so that it repeats its operations through an emitter, which must reach only the other side. */
export function bridged(
  Base: typeof Adapter, emitter: Emitter, isMuted: (isEvent: boolean, options: BroadcastOptions) => boolean = () => false,
): typeof Adapter {
  const across = ({ nsp }: Adapter, { rooms, except = new Set(), flags }: BroadcastOptions, isEvent = false) => {
    if (flags?.local || isMuted(isEvent, { rooms, except })) return undefined;
    const all = emitter.of((nsp as Namespace).name).except([...except].filter(isRoomName));
    const selected = rooms.size ? all.to([...rooms].filter(isRoomName)) : all;
    return flags?.volatile ? selected.volatile : selected;
  };
  return class extends Base {
    override broadcast(packet: { id?: number; data: [string, ...unknown[]] }, options: BroadcastOptions): void {
      if (packet.id === undefined) across(this, options, true)?.emit(...packet.data);
      super.broadcast(packet, options);
    }

    override addSockets(options: BroadcastOptions, rooms: Room[]): void {
      across(this, options)?.socketsJoin(rooms);
      super.addSockets(options, rooms);
    }

    override delSockets(options: BroadcastOptions, rooms: Room[]): void {
      across(this, options)?.socketsLeave(rooms);
      super.delSockets(options, rooms);
    }

    override disconnectSockets(options: BroadcastOptions, close: boolean): void {
      across(this, options)?.disconnectSockets(close);
      super.disconnectSockets(options, close);
    }

    override async close(): Promise<void> {
      await Promise.all([super.close(), flushBridge(emitter)]);
    }
  };
}
