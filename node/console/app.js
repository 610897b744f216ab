// @ts-check
// The console's entry point: routes to the selected view and shows which node serves the page.

import { beginAccess } from "./access.js";
import { showClients } from "./clients.js";
import { begin, cluster, watch, watchNodes } from "./cluster.js";
import { byId, element, patch } from "./dom.js";
import { showExplain } from "./explain.js";
import { groups } from "./groups.js";
import { wanted } from "./links.js";
import { nodeName } from "./names.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { plots } from "./plots.js";
import { showProblems } from "./problems.js";
import { showRooms } from "./rooms.js";
import { showSettings } from "./settings.js";
import { capitalised } from "./words.js";

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} _parameters
 * @param {AbortSignal} signal
 */
function showCluster(place, _parameters, signal) {
  const hour = plots();
  const [above, below] = [element("div", {}), element("div", { class: "halves" })];
  place.append(above, hour.element, below);
  const show = () => {
    hour.draw();
    if (!cluster.status) return;
    patch(above, [overview(cluster.status), ...nodes(cluster.status)]);
    patch(below, groups(cluster.status));
  };
  watch(show, signal);
  watchNodes(signal);
}

/** @type {Record<string, typeof showCluster>} */
const VIEWS = {
  cluster: showCluster,
  rooms: showRooms,
  clients: showClients,
  explain: showExplain,
  settings: showSettings,
};

let open = new AbortController();

function route() {
  const { view, parameters } = wanted();
  const known = Object.hasOwn(VIEWS, view) ? view : "cluster";
  open.abort();
  open = new AbortController();
  const place = byId("view");
  place.replaceChildren();
  VIEWS[known](place, parameters, open.signal);
  document.querySelectorAll("#views a").forEach((link) => {
    if (link.getAttribute("href") === `#${known}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  });
}

function showAnswering() {
  const { status, failure } = cluster;
  const node = byId("node");
  patch(node, [status ? capitalised(nodeName(status.node_id)) : "…"]);
  node.className = `state ${failure?.silent ? "bad" : status ? "good" : ""}`;
  node.title = status ? `Serves this page; version ${status.version}` : "";
  document.body.classList.toggle("stale", failure !== null);
}

const always = new AbortController().signal;
beginAccess();
watch(showAnswering, always);
watch(showProblems, always);
addEventListener("hashchange", () => {
  route();
  scrollTo(0, 0);
});
route();
begin();
