// What an application's server needs for Roomcast: a signer for tokens, and a client of the API.
import { ServerClient, TokenSigner } from "@roomcast/client/server";
import type { Events, UserData } from "../src/events.ts";
import { type Account, identityIn } from "../src/users.ts";

function setting(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; start the example with \`npm start\``);
  return value;
}

export function signToken({ me, org }: Account): Promise<string> {
  const signer = new TokenSigner<UserData>({ secret: setting("JWT_SECRET"), audience: setting("JWT_AUDIENCE") });
  return signer.user(identityIn(org, me.id), { data: { name: me.name }, claims: { org }, seconds: Number(setting("JWT_SECONDS")) });
}

export const openRoomcast = () => new ServerClient<Events, UserData>({ url: setting("API_URLS").split(","), token: setting("API_TOKEN") });
