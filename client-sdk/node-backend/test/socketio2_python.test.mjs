// python-socketio 4, a Socket.IO 2 client. Needs ROOMCAST_BIN and the Python packages in .tools.
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { CHAT_POLICY, ownNodes, UNOWNED } from "./own_nodes.mjs";

test("python-socketio 4 uses a node that serves only /chat", async () => {
  const { clients: [address] } = await ownNodes(1, { flags: ["--allow-eio3", "on"], mode: "production", settings: UNOWNED, policy: CHAT_POLICY });
  await promisify(execFile)(".tools/venv/bin/python", ["cluster-tests/interop/python/client_v4.py", `http://${address}`], {
    cwd: new URL("../../../", import.meta.url),
    env: { ...process.env, PYTHONPATH: ".tools/python-socketio-4", no_proxy: "*" },
    timeout: 120_000,
  });
});
