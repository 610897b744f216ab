import { Client } from "@roomcast/client";
import { z } from "zod";
import { showError } from "./Toast.tsx";

const events = z.object({ message: z.string(), typing: z.undefined(), notice: z.string(), gauge: z.number() });
type Events = z.infer<typeof events>;

export const client = new Client<Events, { name: string }>(import.meta.env.VITE_ROOMCAST_URL, {
  getToken: () => fetch(`/api/token${location.search}`).then((response) => response.json()),
  validate: ({ name, data }) => events.shape[name as keyof Events]?.safeParse(data).success,
  onError: showError,
});
