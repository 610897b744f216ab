import type { Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { fromJSON } from "@grpc/proto-loader";
import { isSecure, portOf, readAccess, type Access, type AccessOptions } from "./access.js";
import type { ErrorOptions } from "./errors.js";
import { observeConnections } from "./internals.js";
import { describeMismatch, VERSION_HEADER } from "./mismatch.js";
import { invalidOption } from "./options.js";
import type { ProtoGrpcType } from "./protocol/backend.js";
import { descriptors } from "./protocol/descriptors.js";
import type { ApiClient } from "./protocol/roomcast/v1/Api.js";

export interface NodesOptions extends AccessOptions, ErrorOptions {}

const MESSAGE_BYTES_MAX = 8 * 1024 * 1024;
/** Deadlines and the follower's watchdog detect a dead node. A keepalive would end slow calls, because its ping waits for their data. */
const CHANNEL: grpc.ClientOptions = {
  "grpc.max_receive_message_length": -1,
  "grpc.max_send_message_length": MESSAGE_BYTES_MAX,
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

function createCredentials(hasTls: boolean, ca?: Buffer): grpc.ChannelCredentials {
  const credentials = hasTls ? grpc.credentials.createSsl(ca) : grpc.credentials.createInsecure();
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
  /** `HOST:PORT`. */
  readonly address: string;
  readonly metadata = new grpc.Metadata();
  /** Set after a response has shown that the node is too old, before the call's own listeners run. */
  mismatch: string | undefined;
  private readonly connect: () => ApiClient;

  constructor(readonly url: URL, readonly access: Access) {
    const credentials = createCredentials(isSecure(url), access.ca);
    this.address = `${url.hostname}:${String(portOf(url))}`;
    this.connect = () => new protocol.Api(`dns:${this.address}`, credentials, {
      ...CHANNEL, "roomcast.period": Math.floor(performance.now() / SHARING_MS), interceptors: [this.checkVersion],
    });
    this.api = this.connect();
    if (access.authorization) this.metadata.set("authorization", access.authorization);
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

export function checkNodesOptions(options: NodesOptions): Access {
  const onError: unknown = options.onError;
  if (onError !== undefined && typeof onError !== "function") throw invalidOption("roomcast", "onError", onError, "a function");
  return readAccess(options);
}

/** The nodes, one after the other. */
export class Nodes {
  private readonly access: Access;
  private next: number;

  constructor(options: NodesOptions) {
    this.access = checkNodesOptions(options);
    // This checks grpc-js now, instead of at the first call.
    createCredentials(false);
    // Processes that start together do not all take the first one.
    this.next = Math.floor(Math.random() * this.access.urls.length);
  }

  dial(): Node {
    const { urls } = this.access;
    return new Node(urls[this.next++ % urls.length] as URL, this.access);
  }
}

const told = new Set<string>();

/** Says something to the operator, once. */
export function warn(text: string): void {
  if (told.has(text) || told.size > 100) return;
  told.add(text);
  process.emitWarning(text, "RoomcastWarning");
}
