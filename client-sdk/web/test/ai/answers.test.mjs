// Resumable answers, with the AI SDK's mock model and its `useChat`.
import assert from "node:assert/strict";
import { after, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { useChat } from "@ai-sdk/react";
import { Answers, ServerClient } from "@roomcast/client/server";
import { createUIMessageStreamResponse, DefaultChatTransport, streamText } from "ai";
import { MockLanguageModelV3 } from "ai/test";
import { JSDOM } from "jsdom";
import { createElement } from "react";
import { becomes, concurrently, POLICY, range, serially, unique, until } from "../fixture.mjs";
import { startCluster } from "../support/cluster.mjs";

const cluster = await startCluster({ policy: POLICY, members: 3, flags: ["--groups", "1"], settings: { retention_by_namespace: { "/brief": "2s" } } });
after(cluster.stop);

const { window } = new JSDOM();
for (const name of ["window", "document", "navigator"]) globalThis[name] ??= window[name];
const { createRoot } = await import("react-dom/client");

const connect = (options) => new ServerClient({ url: cluster.nodes.map(({ api }) => `http://${api}`), token: cluster.apiToken, namespace: "/answers", ...options });
const words = (from, to) => range(from, to).map((number) => `wörd${number} `);
const ANSWER = { answerId: "q" };
const delta = (text) => ({ type: "text-delta", id: "t", delta: text });

/** Returns a stream, and the controller that feeds it. */
function source() {
  let controller;
  return [new ReadableStream({ start: (started) => (controller = started) }), controller];
}

async function readAll(stream) {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return chunks;
}

/** Two routes without answer IDs, as a `fetch`. Each request has a new client, like a serverless function. The test writes the answer. */
function application(options) {
  const [stream, model] = source();
  const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
  model.enqueue({ type: "text-start", id: "t" });
  return {
    say: (texts) => texts.forEach((text) => model.enqueue(delta(text))),
    finish() {
      for (const chunk of [{ type: "text-end", id: "t" }, { type: "finish", finishReason: { unified: "stop" }, usage }]) model.enqueue(chunk);
      model.close();
    },
    async fetch(url, { method, body }) {
      const answers = new Answers(connect(options), options);
      if (method === "POST") {
        const result = streamText({ model: new MockLanguageModelV3({ doStream: { stream } }), prompt: "a question" });
        return createUIMessageStreamResponse({ stream: answers.record(JSON.parse(body).id, result.toUIMessageStream()).stream });
      }
      const resumed = await answers.resume(url.split("/").at(-2));
      return resumed ? createUIMessageStreamResponse({ stream: resumed }) : new Response(null, { status: 204 });
    },
  };
}

/** Opens a page with `useChat`. */
function openTab(t, { fetch }, id, resume) {
  const transport = new DefaultChatTransport({ fetch });
  const root = createRoot(document.createElement("div"));
  const tab = { close: () => root.unmount(), text: () => tab.chat?.messages.find(({ role }) => role === "assistant")?.parts.map(({ text = "" }) => text).join("") };
  function Chat() {
    tab.chat = useChat({ id, transport, resume });
    return null;
  }
  root.render(createElement(Chat));
  t.after(tab.close);
  return tab;
}

/** Asks a question in a new tab, and waits until the first words are recorded. */
async function ask(t, app, id, namespace = "/answers") {
  const tab = openTab(t, app, id, false);
  void (await until(() => tab.chat)).sendMessage({ text: "a question" });
  app.say(words(0, 100));
  await until(async () => JSON.stringify(await connect({ namespace }).history(`answer:${id}`)).includes("wörd99"));
  return tab;
}

serially("useChat", () => {
  it("continues an answer exactly after a reload, in a second tab and through killed nodes", async (t) => {
    const [app, id] = [application(), unique("chat")];
    const first = await ask(t, app, id);
    const second = openTab(t, app, id, true);
    await first.chat.stop();
    first.close();
    const tabs = [second, openTab(t, app, id, true)];
    for (const [index, node] of cluster.nodes.entries()) {
      await becomes(() => tabs.map((tab) => tab.text()), Array(2).fill(words(0, 100 * (index + 1)).join("")));
      await node.kill();
      app.say(words(100 * (index + 1), 100 * (index + 2)));
      await node.start();
    }
    app.finish();
    await becomes(() => tabs.map((tab) => [tab.chat.status, tab.text()]), Array(2).fill(["ready", words(0, 400).join("")]));
    await until(async () => (await app.fetch(`/api/chat/${id}/stream`, {})).status === 204);
  });

  it("reports an expired beginning, while the first tab gets the whole answer", async (t) => {
    const [app, id] = [application({ namespace: "/brief", silenceMs: 1500 }), unique("chat")];
    const first = await ask(t, app, id, "/brief");
    await until(async () => !JSON.stringify(await connect({ namespace: "/brief" }).history(`answer:${id}`)).includes("wörd"));
    const late = openTab(t, app, id, true);
    assert.match((await until(() => late.chat?.error)).message, /^answer_expired: /);
    app.finish();
    await becomes(() => [first.chat.status, first.text()], ["ready", words(0, 100).join("")]);
  });
});

serially("an answer whose first event is not stored", () => {
  it("is unavailable without a majority, and is resumed after the majority returns", async () => {
    const [id, [survivor, ...others]] = [unique("chat"), cluster.nodes];
    const open = (options) => new Answers(connect({ url: `http://${survivor.api}`, ...options }), { onError() {} });
    await Promise.all(others.map((node) => node.kill()));
    const { done } = open().record(id, ReadableStream.from([delta("late")]), ANSWER);
    const patient = open().resume(id, ANSWER);
    const hasty = await open({ timeout: 500 }).resume(id, ANSWER);
    await Promise.all(others.map((node) => node.start()));
    await done;
    assert.match((await readAll(hasty ?? []))[0]?.errorText ?? "no answer", /^answer_unavailable: /);
    assert.deepEqual(await readAll(await patient), [delta("late")]);
  });
});

concurrently("an answer", () => {
  it("is awaited if its first event is late", async () => {
    const id = unique("chat");
    const slow = connect({ fetch: (url, init) => sleep(1000).then(() => fetch(url, init)) });
    const { done } = new Answers(slow).record(id, ReadableStream.from([delta("late")]), ANSWER);
    const resumed = await new Answers(connect()).resume(id, ANSWER);
    await done;
    assert.deepEqual(resumed && (await readAll(resumed)), [delta("late")]);
  });

  it("is missing after a few seconds if it has never existed", async () => {
    const began = performance.now();
    assert.equal(await new Answers(connect()).resume(unique("chat"), ANSWER), null);
    assert.ok(performance.now() - began < 10_000);
  });

  it("is unavailable, not missing, if the history lags", async () => {
    const pages = new Map();
    const lagging = async (url, init) => {
      if (init.body) return fetch(url, init);
      if (!pages.has(url)) pages.set(url, await (await fetch(url, init)).text());
      return new Response(pages.get(url), { headers: { "roomcast-version": "0.5" } });
    };
    const resumed = await new Answers(connect({ fetch: lagging }), { onError() {} }).resume(unique("chat"), ANSWER);
    assert.match((await readAll(resumed ?? []))[0]?.errorText ?? "no answer", /^answer_unavailable: /);
  });

  it("outlasts a pause of the model, and ends with an error after its producer has died", async () => {
    let isDead = false;
    const [[chunks, model], id, errors] = [source(), unique("chat"), []];
    const mortal = connect({ fetch: (url, init) => (isDead ? Promise.resolve(new Response(null, { status: 400 })) : fetch(url, init)) });
    const { stream, done } = new Answers(mortal, { silenceMs: 1500, requestsMax: Infinity, onError: ({ code }) => errors.push(code) }).record(id, chunks);
    const reader = (await until(() => new Answers(connect(), { silenceMs: 5000 }).resume(id))).getReader();
    const next = reader.read();
    await sleep(6000);
    model.enqueue(delta("late"));
    assert.deepEqual((await next).value, delta("late"));
    isDead = true;
    assert.match((await reader.read()).value.errorText, /^answer_abandoned: /);
    model.close();
    await done;
    assert.deepEqual([await readAll(stream), errors], [[delta("late")], ["invalid"]]);
  });

  it("outlasts an announced pause that is longer than the silence", async () => {
    const [id, silenceMs] = [unique("chat"), 1500];
    const { id: start } = await connect().publish(`answers:${id}`, "start", {});
    await connect().publish(`answer:${id}`, "part", { start, number: 0, text: "1\n", pauseMs: 600_000 });
    const resumed = readAll(await new Answers(connect(), { silenceMs }).resume(id));
    await sleep(2 * silenceMs);
    await connect().publish(`answer:${id}`, "part", { start, number: 1, text: "2\n", isLast: true });
    assert.deepEqual(await resumed, [1, 2]);
  });

  it("ends with an error at its host's time limit", async () => {
    const [[chunks, model], id, errors] = [source(), unique("chat"), []];
    const answers = new Answers(connect(), { afterCloseMs: 100, onError: ({ code }) => errors.push(code) });
    model.enqueue(delta("first"));
    await answers.record(id, chunks, ANSWER).stream.cancel();
    const [first, last] = await readAll(await answers.resume(id, ANSWER));
    assert.deepEqual([first, last.errorText.split(":")[0]], [delta("first"), "answer_limit"]);
    await becomes(() => errors, ["platform_limit"]);
  });

  it("is not returned for another ID, whether or not it has ended", async () => {
    const [answers, id, [chunks, model]] = [new Answers(connect()), unique("chat"), source()];
    const { done } = answers.record(id, chunks, ANSWER);
    model.enqueue(delta("first"));
    await (await until(() => answers.resume(id))).cancel();
    const early = await answers.resume(id, { answerId: "later" });
    model.close();
    await done;
    assert.deepEqual([early, await answers.resume(id, { answerId: "later" })], [null, null]);
    await answers.record(id, ReadableStream.from([delta("second")]), { answerId: "later" }).done;
    assert.deepEqual(await readAll(await answers.resume(id, ANSWER)), [delta("first")]);
    assert.deepEqual(await readAll(await answers.resume(id, { answerId: "later" })), [delta("second")]);
  });

  it("ends with an error if the cluster is unreachable from the start", async () => {
    const errors = [];
    const answers = new Answers(connect({ timeout: 100, fetch: () => Promise.reject(new Error("down")) }), { onError: ({ code }) => errors.push(code) });
    assert.deepEqual(await readAll(await answers.resume("chat")), [{ type: "error", errorText: "answer_unavailable: the answer cannot be read" }]);
    assert.deepEqual(errors, ["unavailable"]);
  });

  it("does not make a late reader wait for the whole silence again", async () => {
    const [id, silenceMs] = [unique("chat"), 6000];
    const { id: start } = await connect().publish(`answers:${id}`, "start", {});
    await connect().publish(`answer:${id}`, "part", { start, number: 0, text: "1\n" });
    await sleep(silenceMs);
    const began = performance.now();
    const [first, { errorText }] = await readAll(await new Answers(connect(), { silenceMs }).resume(id));
    assert.deepEqual([first, errorText.split(":")[0], performance.now() - began < silenceMs], [1, "answer_abandoned", true]);
  });

  it("survives repeated parts, large chunks and a failure of the model", async () => {
    const twice = async (url, init) => {
      if (init.body) await (await fetch(url, init)).text();
      return fetch(url, init);
    };
    const [answers, id, [chunks, model]] = [new Answers(connect({ fetch: twice })), unique("chat"), source()];
    const sent = [{ type: "file", url: "😀".repeat(600_000) }, { type: "data-x", data: { _placeholder: true, num: 0 } }];
    sent.forEach((chunk) => model.enqueue(chunk));
    const { stream, done } = answers.record(id, chunks, ANSWER);
    const direct = stream.getReader();
    for (const chunk of sent) assert.equal((await direct.read()).value, chunk);
    model.error(new Error("a secret"));
    await done;
    const failure = { type: "error", errorText: "answer_failed: the answer has ended with an error" };
    assert.deepEqual(await readAll(await answers.resume(id, ANSWER)), [...sent, failure]);
  });

  it("is found although an earlier answer of its chat continues", async () => {
    const [answers, id, [earlier, model]] = [new Answers(connect()), unique("chat"), source()];
    const { stream, done } = answers.record(id, earlier, ANSWER);
    await stream.cancel();
    await (await until(() => answers.resume(id))).cancel();
    await answers.record(id, ReadableStream.from([delta("newer")]), ANSWER).done;
    model.enqueue(delta("x".repeat(1_000_000)));
    model.close();
    await done;
    assert.deepEqual([await answers.resume(id), await readAll(await answers.resume(id, ANSWER))], [null, [delta("newer")]]);
  });

  it("merges only the deltas of one part, and replaces the chat's earlier answer", async () => {
    const [answers, id] = [new Answers(connect()), unique("chat")];
    const input = (text) => ({ type: "tool-input-delta", toolCallId: "c", inputTextDelta: text });
    const others = [{ ...delta("c"), id: "other" }, { ...delta("d"), providerMetadata: {} }, { ...delta("e"), type: "reasoning-delta" }];
    assert.equal(await answers.resume(id, ANSWER), null);
    for (const chunks of [[delta("earlier")], [delta("a"), delta("b"), ...others, input("{"), input("}")]]) await answers.record(id, ReadableStream.from(chunks), ANSWER).done;
    assert.deepEqual(await readAll(await answers.resume(id, ANSWER)), [delta("ab"), ...others, input("{}")]);
  });
});

serially("500 answers of 50 tokens per second", () => {
  it("cause at most four events per second each, and one key each", async () => {
    let [events, keys] = [0, 0];
    const counting = (url, init) => {
      for (const { key } of JSON.parse(init.body ?? "{}").publishes ?? []) [events, keys] = [events + 1, keys + !!key];
      return fetch(url, init);
    };
    const answers = new Answers(connect({ fetch: counting }), { requestsMax: Infinity, onError: assert.ifError });
    const [began, prefix] = [performance.now(), unique("many")];
    const running = range(0, 500).map((number) => {
      const [chunks, model] = source();
      const { stream, done } = answers.record(`${prefix}-${number}`, chunks, ANSWER);
      void stream.cancel();
      return { model, done };
    });
    for (const word of words(0, 150)) {
      for (const { model } of running) model.enqueue(delta(word));
      await sleep(20);
    }
    await Promise.all(running.map(({ model, done }) => model.close() ?? done));
    assert.ok(events <= 500 * (3 + (performance.now() - began) / 250) && keys < 1000, `${events} events, ${keys} keys`);
    for (const number of [0, 250, 499]) {
      const chunks = await readAll(await answers.resume(`${prefix}-${number}`, ANSWER));
      assert.equal(chunks.map((chunk) => chunk.delta).join(""), words(0, 150).join(""));
    }
  });
});
