import type { Account } from "./users.ts";

/** Sends a user's action to the application's own server. `target` is the ID of a user or of a message. */
export async function post(action: "login" | "nudge" | "kick" | "delete", { me, org }: Account, target = ""): Promise<void> {
  const response = await fetch(`/api/${action}?${new URLSearchParams({ user: me.id, org, target })}`, { method: "POST" });
  if (!response.ok) throw new Error(`${action} failed with HTTP status ${response.status}`);
}
