import type { Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { fromJSON } from "@grpc/proto-loader";
import type { ErrorOptions } from "./errors.js";
import { observeConnections } from "./internals.js";
import { describeMismatch, VERSION_HEADER } from "./mismatch.js";
import { invalidOption } from "./options.js";
import type { ProtoGrpcType } from "./protocol/backend.js";
import { descriptors } from "./protocol/descriptors.js";
import type { ApiClient } from "./protocol/roomcast/v1/Api.js";

export interface NodesOptions extends ErrorOptions {
  /** API addresses of nodes, at least one: `host:port`, with TLS `https://host:port`. */
  nodes: readonly string[];
  /** An API token, where the nodes want one. */
  token?: string | undefined;
  /** PEM of the authority behind the nodes' certificates; without it, those that Node.js trusts. */
  ca?: string | Buffer | undefined;
}

const MESSAGE_BYTES_MAX = 8 * 1024 * 1024;
const CHANNEL: grpc.ClientOptions = {
  "grpc.max_receive_message_length": -1,
  "grpc.max_send_message_length": MESSAGE_BYTES_MAX,
  // A node that is gone without a word is noticed within so long.
  "grpc.keepalive_time_ms": 5000,
  "grpc.keepalive_timeout_ms": 5000,
};
/**
 * grpc-js shares one connection among clients with equal options, even if its node hangs. An option that changes this often
 * gives a retry after a timeout a new connection, while rapid retries still share one.
 */
const SHARING_MS = 2000;
/** How long an abandoned connection stays open for its last calls. This exceeds every call's deadline. */
const ABANDONED_MS = 30_000;

const protocol = (grpc.loadPackageDefinition(fromJSON(descriptors, {
  longs: Number, enums: String, defaults: true, oneofs: true,
})) as unknown as ProtoGrpcType).roomcast.v1;

function createCredentials(isSecure: boolean, ca: NodesOptions["ca"]): grpc.ChannelCredentials {
  const credentials = isSecure ? grpc.credentials.createSsl(ca === undefined ? null : Buffer.from(ca)) : grpc.credentials.createInsecure();
  // grpc-js waits for the node to close an abandoned connection, which a hung node never does.
  observeConnections(credentials, () => {
    let current: Socket | undefined, isAbandoned = false;
    const destroy = () => {
      const socket = current;
      if (isAbandoned && socket && !socket.destroyed) setTimeout(() => socket.destroy(), socket.bytesRead ? ABANDONED_MS : 0).unref();
    };
    return {
      connecting(socket) {
        current = socket;
        destroy();
      },
      abandoned() {
        isAbandoned = true;
        destroy();
      },
    };
  });
  return credentials;
}

/** A connection to one node. */
export class Node {
  api: ApiClient;
  readonly metadata = new grpc.Metadata();
  /** Set after a response has shown that the node is too old, before the call's own listeners run. */
  mismatch: string | undefined;
  private readonly connect: () => ApiClient;

  constructor(readonly address: string, { token, ca }: NodesOptions) {
    const host = address.replace(/^https?:\/\//, "").replace(/\/$/, ""), credentials = createCredentials(address.startsWith("https://"), ca);
    this.connect = () => new protocol.Api(host, credentials, {
      ...CHANNEL, "roomcast.period": Math.floor(performance.now() / SHARING_MS), interceptors: [this.checkVersion],
    });
    this.api = this.connect();
    if (token !== undefined) this.metadata.set("authorization", `Bearer ${token.trim()}`);
  }

  /** Only a message or a node's error code proves that a response is not a proxy's. */
  private readonly checkVersion: grpc.Interceptor = (options, nextCall) => {
    let headers: grpc.Metadata | undefined, isChecked = false;
    const check = (metadata: grpc.Metadata) => {
      if (!isChecked) this.mismatch ??= describeMismatch(this.address, metadata.get(VERSION_HEADER)[0]?.toString());
      isChecked = true;
    };
    const listener: grpc.Listener = {
      onReceiveMetadata(metadata, next) {
        next(headers = metadata);
      },
      onReceiveMessage(message: unknown, next) {
        if (message && headers) check(headers);
        next(message);
      },
      onReceiveStatus(status, next) {
        if (status.metadata.get("roomcast-code").length) check(headers ?? status.metadata);
        next(status);
      },
    };
    return new grpc.InterceptingCall(nextCall(options), { start: (metadata, _, next) => { next(metadata, listener); } });
  };

  reconnect(): void {
    this.close();
    this.api = this.connect();
  }

  close(): void {
    this.api.close();
  }
}

export function checkNodesOptions({ nodes, token, ca, onError }: Partial<Record<keyof NodesOptions, unknown>>): void {
  // Any other scheme would be read as a host, which would get the token without TLS.
  const isAddress = (node: unknown) => typeof node === "string" && /^(?:https?:\/\/|dns:\/*)?[^\s/]+\/?$/.test(node.trim());
  if (!Array.isArray(nodes) || !nodes.length || !nodes.every(isAddress)) {
    throw invalidOption("roomcast", "nodes", nodes, "an array with at least one HOST:PORT or https://HOST:PORT");
  }
  if (token !== undefined && (typeof token !== "string" || !/^[ -~]+$/.test(token.trim()))) {
    throw new Error("roomcast: `token` must be one line of printable ASCII");
  }
  if (onError !== undefined && typeof onError !== "function") throw invalidOption("roomcast", "onError", onError, "a function");
  // An empty value would make Node.js trust its default authorities.
  if (ca !== undefined && !((typeof ca === "string" || ca instanceof Uint8Array) && ca.length)) throw invalidOption("roomcast", "ca", ca, "a certificate in the PEM format");
}

/** The nodes, one after the other. */
export class Nodes {
  private next: number;

  constructor(private readonly options: NodesOptions) {
    checkNodesOptions(options);
    // This checks grpc-js now, instead of at the first call.
    createCredentials(false, undefined);
    // Processes that start together do not all take the first one.
    this.next = Math.floor(Math.random() * options.nodes.length);
  }

  dial(): Node {
    const { nodes } = this.options;
    return new Node((nodes[this.next++ % nodes.length] as string).trim(), this.options);
  }
}

const told = new Set<string>();

/** Says something to the operator, once. */
export function warn(text: string): void {
  if (told.has(text) || told.size > 100) return;
  told.add(text);
  process.emitWarning(text, "RoomcastWarning");
}
