// A gateway of NestJS. Each `sleep` stands for a call to your database.
import "reflect-metadata";
import { setTimeout as sleep } from "node:timers/promises";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { SubscribeMessage, WebSocketGateway, WebSocketServer } from "@nestjs/websockets";
import type { Server, Socket } from "socket.io";
import { RoomcastAdapter } from "./nest-adapter.js";

@WebSocketGateway({ connectionStateRecovery: {} })
class Chat {
  @WebSocketServer() io!: Server;

  async onModuleInit() {
    await sleep(1500);
  }

  async handleConnection(socket: Socket) {
    await socket.join("lobby");
  }

  @SubscribeMessage("line")
  async line(socket: Socket, text: string) {
    await sleep(400 + 200 * Math.random());
    this.io.to("lobby").emit("line", `${socket.id.slice(0, 4)}: ${text}`);
    return "ok";
  }
}

@Module({ providers: [Chat] })
class Application {}

const app = await NestFactory.create(Application, { logger: false });
app.useWebSocketAdapter(new RoomcastAdapter(app));
app.enableShutdownHooks();
await app.listen(process.env.PORT ?? 8080);
console.log("ready");
