import { Client } from "@roomcast/client";
import { type Events, events, type UserData } from "./events.ts";
import { showError } from "./Toast.tsx";

export const createClient = (user: string, org: string) =>
  new Client<Events, UserData>(`${import.meta.env.VITE_ROOMCAST_URL}/org-${org}`, {
    getToken: () => fetch(`/api/token?user=${user}&org=${org}`).then((response) => response.json()),
    validate: ({ name, data }) => events.shape[name as keyof Events]?.safeParse(data).success,
    onError: showError,
  });
