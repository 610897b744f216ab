import type { User } from "./users.ts";

/** Sends a user's action to the application's own server. */
export async function post(action: "login" | "nudge" | "kick", user: User, target = user): Promise<void> {
  const response = await fetch(`/api/${action}?user=${user.id}&target=${target.id}`, { method: "POST" });
  if (!response.ok) throw new Error(`${action} failed with HTTP status ${response.status}`);
}
