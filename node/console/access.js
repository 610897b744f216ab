// @ts-check
// The API token form, shown when a node requires a token, and the header button that forgets the
// token or reopens the form.

import { access, setToken, token } from "./api.js";
import { byId } from "./dom.js";

export function beginAccess() {
  const form = /** @type {HTMLFormElement} */ (byId("access"));
  const field = /** @type {HTMLInputElement} */ (byId("token"));
  const button = byId("token-button");
  let declined = false;

  const show = () => {
    button.hidden = !token() && !declined;
    button.textContent = token() ? "Forget token" : "Enter token";
  };
  const use = (/** @type {string | null} */ text) => {
    declined = false;
    form.hidden = true;
    field.value = "";
    setToken(text);
    show();
  };

  access.addEventListener("denied", (event) => {
    byId("access-why").textContent = /** @type {CustomEvent} */ (event).detail.message;
    if (declined) return;
    form.hidden = false;
    if (document.activeElement === document.body) field.focus();
  });
  form.onsubmit = (event) => {
    event.preventDefault();
    use(field.value.trim());
  };
  byId("access-later").onclick = () => {
    declined = true;
    form.hidden = true;
    show();
  };
  // Clearing the token retries all requests. The form reappears if a token is required.
  button.onclick = () => use(null);
  show();
}
