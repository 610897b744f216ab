// The events of this application. The page and the server share them.
import { z } from "zod";

export const events = z.object({ message: z.string(), typing: z.undefined(), notice: z.string(), gauge: z.number() });
export type Events = z.infer<typeof events>;

/** Other users see it as the sender and in the member list. */
export interface UserData {
  name: string;
}
