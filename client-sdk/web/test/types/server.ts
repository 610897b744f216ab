// The types of the server package. Each `@ts-expect-error` marks a mistake that they must catch.
import { useChat } from "@ai-sdk/react";
import { resumableChat } from "@roomcast/client/ai";
import { Answers, ServerClient, TokenSigner } from "@roomcast/client/server";

interface Events {
  chat: string;
  ping: undefined;
}

const server = new ServerClient<Events, { name: string }>({ url: "" }).of("/chat");
await server.publish("a", "chat", "text", { key: "k" });
await server.publish("a", "ping");
// @ts-expect-error The data has the wrong type.
await server.publish("a", "chat", 1);
// @ts-expect-error The application has no such event.
await server.publish("a", "other");

for await (const event of server.follow("a")) if (event.name === "chat") event.data satisfies string;
(await server.history("a")).events[0]?.sender?.data?.name satisfies string | undefined;
(await server.members("a"))[0]?.data?.name satisfies string | undefined;

// @ts-expect-error The claim has the wrong type.
await new TokenSigner<{ name: string }>({ secret: "", audience: "" }).user("ada", { data: { name: 1 } });
// @ts-expect-error A token needs an audience.
new TokenSigner({ secret: "" });
declare const [privateKey, jwk]: [CryptoKey, { kty: "EC"; kid: string; d: string }];
for (const key of [privateKey, jwk, new Uint8Array()]) await new TokenSigner({ privateKey: key, audience: "" }).user(7);
useChat(resumableChat({ id: "id", messages: [], answerId: null }, { api: "/chat" }));
new Answers(server).record("id", new ReadableStream<number>()).stream satisfies ReadableStream<number>;
