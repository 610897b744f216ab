// @ts-check
// The live list of a room's events. It shows a bounded number of lines.

import { deleteEvent } from "./actions.js";
import { element, note, patch } from "./dom.js";
import { follow } from "./follow.js";
import { address, identityLink, socketLink } from "./links.js";
import { count, shortened, time } from "./words.js";

const BEFORE = 30;
const SHOWN = 200;
const ARGUMENTS_SHOWN = 600;
// Rendering is expensive, and users cannot read faster than this.
const DRAW_MS = 250;

/** The text after a socket's name, by lifecycle event. @type {Record<string, string>} */
const BECAME = {
  connected: "connected",
  joined: "joined",
  left: "left",
  away: "lost its connection",
  back: "reconnected",
  disconnected: "was disconnected",
  expired: "did not reconnect in time",
  updated: "changed its data",
};

/**
 * @param {string} namespace
 * @param {import("./answers.js").Logged} logged history and streams contain only stored events
 * @param {(offset: string) => void} onDeleted
 */
function eventLine(namespace, logged, onDeleted) {
  const { offset, event, args, attachments, at, sender } = logged;
  const text = args.map((argument) => JSON.stringify(argument)).join(", ");
  const binary = attachments.length > 0 ? ` + ${count(attachments.length)} binary` : "";
  const preview = shortened(text, ARGUMENTS_SHOWN) + binary;
  const remove = {
    type: "button",
    "aria-label": `Delete event ${offset}…`,
    onclick: () => deleteEvent(namespace, logged, preview, () => onDeleted(offset)),
  };
  const why = {
    href: address("explain", { namespace, offset }),
    title: "Explain the delivery of this event",
  };
  return element(
    "li",
    { "data-offset": offset },
    element("time", {}, time(at)),
    element("b", {}, event),
    element("code", {}, preview),
    element(
      "span",
      { class: "about" },
      sender?.identity && identityLink(namespace, sender.identity),
      element("a", why, offset),
      element("button", remove, "Delete…"),
    ),
  );
}

/**
 * Returns the offsets that the notice of a deletion names. Any other event names none.
 * @param {import("./answers.js").Logged} logged
 */
function deletedOffsets({ event, origin, args }) {
  if (event !== "roomcast:deleted" || origin !== "server") return [];
  const notice = /** @type {Record<string, unknown>} */ (args[0] ?? {});
  const offsets = [notice.offset, notice.former_offsets].flat();
  return offsets.filter((offset) => typeof offset === "string");
}

/**
 * @param {string} namespace
 * @param {import("./answers.js").Lifecycle} record
 */
function lifecycleLine(namespace, { kind, socket, identity, reason }) {
  const became = ` ${BECAME[kind] ?? kind}${reason ? `: ${reason}` : ""}`;
  return element("li", { class: "became" }, socketLink(namespace, socket, identity), became);
}

/**
 * @param {string} namespace
 * @param {string} room
 * @param {AbortSignal} signal stops the stream
 */
export function live(namespace, room, signal) {
  const lines = element("ol", {
    class: "events",
    tabindex: 0,
    "aria-label": "Events, newest first",
  });
  const state = element("div", { role: "status" });
  const button = element("button", { type: "button" });
  // Lines are created only when they are rendered, because most events of a burst never are.
  /** @type {(() => HTMLElement)[]} */
  let waiting = [];
  /** @type {ReturnType<typeof setTimeout> | null} */
  let drawing = null;
  /** The offsets of the events that were deleted since the last rendering. @type {Set<string>} */
  const deletions = new Set();
  let paused = false;
  let following = new AbortController();

  const draw = () => {
    drawing = null;
    const [missed, made] = [waiting.length - SHOWN, waiting.slice(-SHOWN)];
    waiting = [];
    const more = `${count(missed)} more events arrived too fast to be shown`;
    if (missed > 0) lines.prepend(element("li", { class: "became" }, more));
    lines.prepend(...made.reverse().map((make) => make()));
    while (lines.childElementCount > SHOWN) lines.lastElementChild?.remove();
    deletions.forEach(markDeleted);
    deletions.clear();
  };

  /** @param {() => HTMLElement} make */
  const add = (make) => {
    waiting.push(make);
    drawing ??= setTimeout(draw, DRAW_MS);
  };

  /** @param {string} words */
  const remark = (words) => add(() => element("li", { class: "became" }, words));

  /** @param {string} offset the list may have been reloaded while the dialog was open */
  const markDeleted = (offset) =>
    lines
      .querySelector(`[data-offset="${CSS.escape(offset)}"]`)
      ?.replaceWith(element("li", { class: "became" }, `Event ${offset} was deleted`));

  /** @type {import("./follow.js").Follower} */
  const follower = {
    begun(events) {
      lines.replaceChildren();
      events.forEach((event) => follower.event(event));
      remark("Live from here, including joins and leaves");
    },
    event(event) {
      const deleted = deletedOffsets(event);
      if (!deleted.length) return add(() => eventLine(namespace, event, markDeleted));
      // The deleted event may still wait to be rendered.
      for (const offset of deleted) deletions.add(offset);
      drawing ??= setTimeout(draw, DRAW_MS);
    },
    lifecycle: (record) => add(() => lifecycleLine(namespace, record)),
    gap: () => remark("Some events at this point are no longer retained"),
    broken: (why) =>
      patch(state, [
        why === null
          ? element("b", { class: "state good" }, "live")
          : note("away", `Interrupted: ${why}. Retrying.`),
      ]),
  };

  // Pausing closes the stream. Resuming starts again with the recent history.
  const run = () => {
    following.abort();
    button.textContent = paused ? "Resume" : "Pause";
    if (paused) patch(state, [element("b", { class: "state away" }, "paused")]);
    if (paused || document.hidden || signal.aborted) return;
    following = new AbortController();
    follow(namespace, room, BEFORE, follower, following.signal);
  };
  button.onclick = () => {
    paused = !paused;
    run();
  };
  document.addEventListener("visibilitychange", run, { signal });
  signal.addEventListener("abort", run);
  run();
  return element("div", {}, element("div", { class: "bar-above" }, state, button), lines);
}
