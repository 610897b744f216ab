// The network between the members of a cluster, with a bandwidth that a test can limit.
//
// After a failed probe, a node tries every address that its peer has advertised, and the last one is the peer's listen address.
// Three measures keep it from bypassing the proxy in this way:
//
// - The proxies have their own thread, so a busy test does not delay a probe.
// - The peer first advertises a second address of its proxy, which gives a late probe another chance.
// - The peer changes its listen address at each start, so the previous one fails however a probe and the start coincide.
import { once } from "node:events";
import { Worker } from "node:worker_threads";

const portOf = (address) => Number(address.split(":")[1]);

/** Puts a proxy before each peer port. Call it before the nodes start. The returned function limits what each node receives. */
export async function links({ nodes, sparePorts }) {
  const state = new Float64Array(new SharedArrayBuffer(Float64Array.BYTES_PER_ELEMENT * (1 + nodes.length)));
  state.set([Infinity, ...nodes.map(({ peer }) => portOf(peer))]);
  const worker = new Worker(new URL("proxies.mjs", import.meta.url), { workerData: state, execArgv: [] });
  const [addresses] = await once(worker, "message");
  worker.unref();
  nodes.forEach((node, index) => {
    const [listed, advertised] = addresses[index], start = node.start.bind(node);
    let other = `127.0.0.1:${sparePorts.pop()}`;
    node.listed = listed;
    node.flags.push("--advertise-peer", advertised);
    node.start = () => {
      [node.peer, other] = [other, node.peer];
      state[1 + index] = portOf(node.peer);
      return start();
    };
  });
  return (bytesPerSecond) => { state[0] = bytesPerSecond; };
}
