/* global test, expect */
// Jest runs this file without a configuration or a transform, as in an application. ../jest.test.mjs starts it.
const { Client, RoomcastError } = require("@roomcast/client");
const { useRoom } = require("@roomcast/client/react");
// jsdom stands for a browser, and has no Web Crypto.
const server = typeof window === "undefined" && require("@roomcast/client/server");

const { url, secret, audience, token } = JSON.parse(process.env.FIXTURE);
const getToken = () => (server ? new server.TokenSigner({ secret, audience }).user("ada") : token);

test("the entry points share one error class", () => {
  expect([server.RoomcastError ?? RoomcastError, typeof useRoom]).toEqual([RoomcastError, "function"]);
});

test("a client receives its own event", async () => {
  // In jsdom, `socket.io-client` has no working WebSocket.
  const client = new Client(url, { getToken, socket: server ? {} : { transports: ["polling"] } });
  const data = await new Promise((resolve, reject) => {
    client.subscribe("open:jest", { onEvent: (event) => resolve(event.data), onGap: reject, onError: reject });
    client.publish("open:jest", "n", { bytes: Uint8Array.of(7).buffer }).catch(reject);
  }).finally(() => client.close());
  expect([...new Uint8Array(data.bytes)]).toEqual([7]);
}, 60_000);
