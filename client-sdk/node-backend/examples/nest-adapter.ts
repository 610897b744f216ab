// The WebSocket adapter for a NestJS application on Roomcast. It supports one Socket.IO server, with any namespaces.
import { IoAdapter } from "@nestjs/platform-socket.io";
import type { MessageMappingProperties } from "@nestjs/websockets";
import { useRoomcast, type RoomcastHandle } from "@roomcast/backend";
import { firstValueFrom, share, timeout, type Observable } from "rxjs";
import type { Server, ServerOptions, Socket } from "socket.io";

export class RoomcastAdapter extends IoAdapter {
  private roomcast!: RoomcastHandle;

  override createIOServer(port: number, options?: ServerOptions): Server {
    const io = super.createIOServer(port, options), nodes = (process.env.ROOMCAST_NODES ?? "127.0.0.1:4001").split(",");
    this.roomcast = useRoomcast(io, { nodes, clients: process.env.ROOMCAST_CLIENTS });
    return io;
  }

  /** RxJS hides the handlers from Roomcast. This makes a shutdown wait for each handler's first result. */
  override bindMessageHandlers(socket: Socket, handlers: MessageMappingProperties[], transform: (data: unknown) => Observable<unknown>) {
    super.bindMessageHandlers(socket, handlers, (data) => {
      const results = transform(data).pipe(share());
      // NestJS handles the errors in its own subscription.
      this.roomcast.waitUntil(firstValueFrom(results.pipe(timeout(30_000)))).catch(() => undefined);
      return results;
    });
  }
}
