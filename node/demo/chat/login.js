// Requests to the login server.

/**
 * @typedef {{name: string, moderator: boolean}} User
 * @typedef {{role?: unknown}} Profile The `data` claim of a login token.
 */

const TIMEOUT_MS = 6000;

/** @param {string} path @param {object} body @param {string} [token] */
async function post(path, body, token) {
  const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
  const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(body), signal: AbortSignal.timeout(TIMEOUT_MS) });
  const reply = await response.json();
  if (response.status >= 500) throw new Error(reply.error);
  return reply;
}

/** Returns nothing if the server rejects the user. @param {User} user @returns {Promise<string | undefined>} */
export const loginToken = async (user) => (await post("/login", user)).token;

/**
 * Returns the room that the user shares with `peer`, and a token for it.
 * @param {User} user @param {string} peer @returns {Promise<{room: string, token: string}>}
 */
export async function directRoom(user, peer) {
  const reply = await post("/direct", { peer }, await loginToken(user));
  if (reply.error) throw new Error(reply.error);
  return reply;
}
