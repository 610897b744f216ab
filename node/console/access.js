// @ts-check
// The API token form, shown when a node requires a token, and the header button that forgets the
// token or reopens the form.

import { access, setToken, token } from "./api.js";
import { byId } from "./dom.js";

// A request with any other character in its header cannot be sent.
const TOKEN = /^[!-~]+$/;
const NO_TOKEN = "the text has a space or a character that is not ASCII; enter only the token";

export function beginAccess() {
  const form = /** @type {HTMLFormElement} */ (byId("access"));
  const field = /** @type {HTMLInputElement} */ (byId("token"));
  const button = byId("token-button");
  const why = byId("access-why");
  let declined = false;

  const show = () => {
    button.hidden = !token() && !declined;
    button.textContent = token() ? "Forget token" : "Enter token";
  };

  access.addEventListener("denied", (event) => {
    why.textContent = /** @type {CustomEvent} */ (event).detail.message;
    if (declined) return;
    form.hidden = false;
    if (document.activeElement === document.body) field.focus();
  });
  form.onsubmit = (event) => {
    event.preventDefault();
    const text = field.value.trim();
    if (TOKEN.test(text)) setToken(text);
    else why.textContent = NO_TOKEN;
  };
  byId("access-later").onclick = () => {
    declined = true;
    form.hidden = true;
    show();
  };
  // The form reappears if a token is required.
  button.onclick = () => setToken(null);
  show();
}
