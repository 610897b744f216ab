// The entry point `@roomcast/client/ai`: the page's side of resumable answers (docs/guides/javascript-server.md).

import { type ChatInit, type ChatTransport, DefaultChatTransport, generateId, type HttpChatTransportInitOptions, type UIMessage, type UIMessageChunk } from "ai";

/** A chat as the page has loaded it. */
export interface StoredChat<Message extends UIMessage = UIMessage> {
  id: string;
  messages: Message[];
  /** The answer that was running, if any. */
  answerId?: string | null | undefined;
}

/** The options of the AI SDK's `DefaultChatTransport`, and the chat's `onFinish`. Answers resume at `API/CHAT_ID/answers/ANSWER_ID`. */
export type ResumableChatOptions<Message extends UIMessage = UIMessage> =
  Omit<HttpChatTransportInitOptions<Message>, "prepareReconnectToStreamRequest"> & Pick<ChatInit<Message>, "onFinish">;

interface Question {
  /** Identifies the stored chat that the page had when it asked. One that was loaded later names its own answer. */
  loaded: string;
  /** It is missing after the whole answer has arrived. */
  answerId: string | undefined;
}

/** The last line of every complete response. */
const DONE = "data: [DONE]";
/** Holds that line and the line breaks after it. */
const TAIL_BYTES = 32;

/** This tab's latest question in each chat. A transport cannot hold it, because `useChat` takes a new transport from every render. */
const questions = new Map<string, Question>();

/** A proxy or a platform can end a response early and without an error. The AI SDK resumes only after a `TypeError` about the network. */
function requireEnd(): TransformStream<Uint8Array, Uint8Array> {
  let tail = "";
  return new TransformStream({
    transform(bytes, controller) {
      tail = (tail + String.fromCharCode(...bytes.subarray(-TAIL_BYTES))).slice(-TAIL_BYTES);
      controller.enqueue(bytes);
    },
    flush() {
      if (!tail.trimEnd().endsWith(DONE)) throw new TypeError("network error: the response has ended before its answer");
    },
  });
}

/** Notes when an answer has arrived without an error. */
function watch(stream: ReadableStream<UIMessageChunk>, question: Question | undefined): ReadableStream<UIMessageChunk> {
  let hasFailed = false;
  return stream.pipeThrough(new TransformStream({
    transform(chunk, controller) {
      hasFailed ||= chunk.type === "error";
      controller.enqueue(chunk);
    },
    flush() {
      if (question && !hasFailed) question.answerId = undefined;
    },
  }));
}

class CheckedTransport<Message extends UIMessage> extends DefaultChatTransport<Message> {
  protected override processResponseStream(stream: ReadableStream<Uint8Array>): ReadableStream<UIMessageChunk> {
    return super.processResponseStream(stream.pipeThrough(requireEnd()));
  }
}

/**
 * Returns the options for `useChat` with which a chat resumes its current answer: after a reload, and after a broken connection.
 * The body of each question has a new `answerId`.
 */
export function resumableChat<Message extends UIMessage = UIMessage>(
  { id, messages, answerId: running }: StoredChat<Message>,
  { onFinish, ...options }: ResumableChatOptions<Message> = {},
): Required<Pick<ChatInit<Message>, "id" | "messages" | "transport" | "onFinish">> & { resume: true } {
  const last = messages.at(-1);
  const loaded = JSON.stringify([running, last?.id, last?.parts.length]);
  const transport: ChatTransport<Message> = {
    resumeStreamIsReplay: true,

    async sendMessages(request) {
      // The page chooses the ID, because the connection can break before the response begins.
      const answerId = generateId();
      const question = { loaded, answerId };
      questions.set(id, question);
      const { prepareSendMessagesRequest: prepare } = options;
      const prepareSendMessagesRequest: typeof prepare = prepare && (async (given) => {
        const prepared = await prepare(given);
        return { ...prepared, body: { ...prepared.body, answerId } };
      });
      const sender = new CheckedTransport({ ...options, prepareSendMessagesRequest });
      return watch(await sender.sendMessages({ ...request, body: { ...request.body, answerId } }), question);
    },

    async reconnectToStream(request) {
      const question = questions.get(id)?.loaded === loaded ? questions.get(id) : undefined;
      const answerId = question ? question.answerId : running;
      if (!answerId) return null;
      const path = `/${encodeURIComponent(id)}/answers/${encodeURIComponent(answerId)}`;
      const prepareReconnectToStreamRequest = ({ api }: { api: string }) => ({ api: api.replace(/\/?(?=\?|$)/, path) });
      const stream = await new CheckedTransport({ ...options, prepareReconnectToStreamRequest }).reconnectToStream(request);
      // The AI SDK would show an incomplete chat as ready.
      if (!stream) throw new Error("answer_missing: the question has not reached the server, or its answer is no longer retained");
      return watch(stream, question);
    },
  };
  return {
    id,
    messages,
    transport,
    resume: true,
    onFinish(event) {
      onFinish?.({ ...event, message: { ...event.message } });
      // Before @ai-sdk/react 4.0.141, `useChat` ignores `resumeStreamIsReplay`, and appends the replay to this message. The page shows a copy.
      if (event.isDisconnect) event.message.parts = [];
    },
  };
}
