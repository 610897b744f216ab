// A gateway of NestJS. Its adapter is the usual one, with one line more.
import "reflect-metadata";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { IoAdapter } from "@nestjs/platform-socket.io";
import { SubscribeMessage, WebSocketGateway, WebSocketServer } from "@nestjs/websockets";
import { useRoomcast } from "@roomcast/backend";
import type { Server, ServerOptions, Socket } from "socket.io";

@WebSocketGateway({ connectionStateRecovery: {} })
class Chat {
  @WebSocketServer() io!: Server;

  async handleConnection(socket: Socket) {
    await socket.join("lobby");
  }

  @SubscribeMessage("line")
  line(socket: Socket, text: string) {
    this.io.to("lobby").emit("line", `${socket.id.slice(0, 4)}: ${text}`);
    return "ok";
  }
}

@Module({ providers: [Chat] })
class Application {}

class RoomcastAdapter extends IoAdapter {
  override createIOServer(port: number, options?: ServerOptions): Server {
    const io = super.createIOServer(port, options);
    useRoomcast(io, { nodes: (process.env.ROOMCAST_NODES ?? "127.0.0.1:4001").split(","), clients: process.env.ROOMCAST_CLIENTS, waitForListen: true });
    return io;
  }
}

const app = await NestFactory.create(Application, { logger: false });
app.useWebSocketAdapter(new RoomcastAdapter(app));
await app.listen(process.env.PORT ?? 8080);
console.log("ready");
