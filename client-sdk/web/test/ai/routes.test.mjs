// Runs the manual's AI routes and its page with `useChat`.
import assert from "node:assert/strict";
import { it } from "node:test";
import { useChat } from "@ai-sdk/react";
import * as page from "@roomcast/client/ai";
import * as server from "@roomcast/client/server";
import * as ai from "ai";
import { MockLanguageModelV3 } from "ai/test";
import { createElement as h } from "react";
import { z } from "zod";
import { becomes, gate, serially, startFixture, unique, until } from "../fixture.mjs";
import { load, mount } from "../support/manual.mjs";

const { cluster } = await startFixture();
const GUIDE = new URL("../../../../docs/guides/javascript-server.md", import.meta.url);

/** The manual's instruction for version 6 of the AI SDK. */
const forVersion6 = (streamText) => ({
  streamText: (options) => ({ stream: streamText(options) }),
  toUIMessageStream: ({ stream: result, onEnd, ...options }) => result.toUIMessageStream({ ...options, onFinish: onEnd }),
});

const summary = (messages) => messages.flatMap(({ parts }) => parts.map(({ text, output }) => text ?? output)).filter(Boolean);

/** One chat with the manual's routes. The test writes the model's answers. */
function application(t) {
  const [id, calls, recordings] = [unique("chat"), [], []];
  const app = { row: { id, messages: [], answerId: null }, resumes: [] };
  const chats = {
    async begin(_, messages, answerId) {
      app.row = { id, messages, answerId };
      await app.afterBegin;
    },
    async finish(_, messages, answerId) {
      if (app.row.answerId === answerId) app.row = { id, messages, answerId: null };
    },
  };
  const model = new MockLanguageModelV3({ doStream: async () => ({ stream: new ReadableStream({ start: (controller) => calls.push(controller) }) }) });
  const roomcast = new server.ServerClient({ url: `http://${cluster.nodes[0].api}`, token: cluster.apiToken });
  const streamText = (options) => ai.streamText({ ...options, tools: { confirm: { inputSchema: z.object({}) } } });
  const modules = { "@roomcast/client/ai": page, "@roomcast/client/server": server, ai: { ...ai, streamText, ...(!ai.toUIMessageStream && forVersion6(streamText)) } };
  const routes = load(GUIDE, "chat.ts", { roomcast, model, chats, waitUntil: (done) => recordings.push(done) }, { modules });
  const { chatOptions } = load(GUIDE, "chat-options.ts", {}, { modules });

  /** Lets the test break the latest response, or end it early without an error. */
  function breakable(response) {
    const start = (controller) => Object.assign(app, { cut: () => controller.error(new TypeError("network error")), truncate: () => controller.terminate() });
    return new Response(response.body?.pipeThrough(new TransformStream({ start })), response);
  }
  const { fetch } = globalThis;
  t.mock.method(globalThis, "fetch", async (url, init) => {
    if (!String(url).startsWith("/api/chat")) return fetch(url, init);
    if (app.loses === "request") throw new TypeError("Failed to fetch");
    const [, , , chatId, , answerId] = url.split("/");
    const response = await (chatId ? routes.resume(chatId, answerId) : routes.ask(new Response(init.body)));
    if (chatId) app.resumes.push(response.status);
    if (app.loses !== "response") return breakable(response);
    await response.body.cancel();
    throw new TypeError("Failed to fetch");
  });
  t.after(() => calls.forEach((call) => call.error()));

  /** Opens a page that has loaded `row`. */
  app.open = (row = app.row, optionsOf = chatOptions) => {
    const tab = { shows: (...texts) => becomes(() => [tab.chat.error?.message, ...summary(tab.chat.messages)], [undefined, ...texts]) };
    const stored = structuredClone(row);
    function Chat() {
      tab.chat = useChat({ ...optionsOf(structuredClone(stored)), sendAutomaticallyWhen: ai.lastAssistantMessageIsCompleteWithToolCalls });
      return null;
    }
    const render = mount(t, h(Chat));
    tab.close = () => render(null);
    return tab;
  };
  /** Begins the model's next answer. Returns a function that ends the answer. */
  let answered = 0;
  app.answer = async (content) => {
    const index = answered++;
    const call = await until(() => calls[index]);
    const text = [{ type: "text-start" }, { type: "text-delta", delta: content }, { type: "text-end" }].map((chunk) => ({ ...chunk, id: "t" }));
    for (const chunk of typeof content === "string" ? text : [content]) call.enqueue(chunk);
    await until(async () => (await roomcast.of("/answers").history(`answers:${id}`)).events.filter(({ name }) => name === "start").length > index);
    return (more) => {
      if (more) for (const chunk of text) call.enqueue({ ...chunk, id: "more", ...(chunk.delta && { delta: more }) });
      call.enqueue({ type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } });
      call.close();
      return recordings[index];
    };
  };
  return app;
}

/** Asks "Q1" in a new tab, and begins the answer "A1". */
async function asked(t) {
  const app = application(t);
  const tab = app.open();
  void tab.chat.sendMessage({ text: "Q1" });
  const end = await app.answer("A1");
  await tab.shows("Q1", "A1");
  return { app, tab, end };
}

serially("the AI routes", () => {
  for (const [what, next, expected] of [
    ["a later question", (chat) => chat.sendMessage({ text: "Q2" }), ["Q1", "A1", "Q2", "A2"]],
    ["a regenerated answer", (chat) => chat.regenerate(), ["Q1", "A2"]],
  ]) {
    it(`keep ${what} after a stopped answer has ended`, async (t) => {
      const { app, tab, end } = await asked(t);
      await tab.chat.stop();
      void next(tab.chat);
      await (await app.answer("A2"))();
      await end();
      assert.deepEqual(summary(app.row.messages), expected);
    });
  }

  it("give a slow page the answer to its own question", async (t) => {
    const { app, tab, end } = await asked(t);
    const loaded = app.row;
    await end();
    await until(() => tab.chat.status === "ready");
    void tab.chat.sendMessage({ text: "Q2" });
    await (await app.answer("A2"))();
    await app.open(loaded).shows("Q1", "A1");
  });

  it("resume the answer to a client-side tool's result, and keep that result", async (t) => {
    const app = application(t);
    const tab = app.open();
    void tab.chat.sendMessage({ text: "Q1" });
    await (await app.answer({ type: "tool-call", toolCallId: "c", toolName: "confirm", input: "{}" }))();
    await until(() => tab.chat.status === "ready");
    void tab.chat.addToolOutput({ tool: "confirm", toolCallId: "c", output: "yes" });
    const end = await app.answer("A1");
    for (const each of [tab, app.open()]) await each.shows("Q1", "yes", "A1");
    await end();
    assert.deepEqual(summary(app.row.messages), ["Q1", "yes", "A1"]);
  });

  it("never give an edited question its earlier answer", async (t) => {
    const { app, tab, end } = await asked(t);
    await end();
    await until(() => tab.chat.status === "ready");
    const { open, opened } = gate();
    app.afterBegin = opened;
    void tab.chat.sendMessage({ text: "edited", messageId: tab.chat.messages[0].id });
    await until(() => summary(app.row.messages)[0] === "edited");
    app.open();
    assert.equal(await until(() => app.resumes[0]), 204);
    open();
    const endEdited = await app.answer("A2");
    await app.open().shows("edited", "A2");
    await endEdited();
  });
});

serially("the tab that has asked", () => {
  const becomeVisible = () => document.dispatchEvent(new window.Event("visibilitychange"));

  for (const [what, fault, isOver] of [["a broken connection", "cut"], ["a response that ends early", "truncate"], ["the end of the answer", "cut", true]]) {
    it(`resumes after ${what}`, async (t) => {
      const { app, tab, end } = await asked(t);
      app[fault]();
      await until(() => tab.chat.error);
      assert.deepEqual(summary(tab.chat.messages), ["Q1", "A1"]);
      if (isOver) await end("rest");
      becomeVisible();
      await until(() => app.resumes.length);
      if (!isOver) await end("rest");
      await tab.shows("Q1", "A1", "rest");
      await until(() => tab.chat.status === "ready");
      await tab.chat.resumeStream();
      assert.deepEqual(app.resumes, [200]);
    });
  }

  it("resumes its own answer, and not the one during which it was loaded", async (t) => {
    const { app, tab: first, end } = await asked(t);
    first.close();
    const tab = app.open();
    await end();
    await tab.shows("Q1", "A1");
    await until(() => tab.chat.status === "ready");
    void tab.chat.sendMessage({ text: "Q2" });
    const endSecond = await app.answer("A2");
    await tab.shows("Q1", "A1", "Q2", "A2");
    app.cut();
    await until(() => tab.chat.error);
    becomeVisible();
    await endSecond("rest");
    await tab.shows("Q1", "A1", "Q2", "A2", "rest");
  });

  it("resumes an answer whose response has never begun, also with its own request body", async (t) => {
    const app = application(t);
    const tab = app.open(app.row, (row) => page.resumableChat(row, { prepareSendMessagesRequest: ({ id, messages }) => ({ body: { id, messages } }) }));
    app.loses = "response";
    await tab.chat.sendMessage({ text: "Q1" });
    app.loses = undefined;
    await (await app.answer("A1"))();
    await tab.chat.resumeStream();
    await tab.shows("Q1", "A1");
  });

  it("keeps an error if its question has never arrived", async (t) => {
    const app = application(t);
    const tab = app.open();
    app.loses = "request";
    await tab.chat.sendMessage({ text: "Q1" });
    app.loses = undefined;
    await tab.chat.resumeStream();
    await becomes(() => tab.chat.error?.message.split(":")[0], "answer_missing");
  });

  it("does not replay an interrupted answer after it has loaded the chat again", async (t) => {
    const { app, tab, end } = await asked(t);
    tab.close();
    await end("rest");
    const later = app.open();
    await later.chat.resumeStream();
    await later.shows("Q1", "A1", "rest");
    assert.deepEqual(app.resumes, []);
  });
});
