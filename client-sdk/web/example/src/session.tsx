// One client for each user and organisation. A sign-out or a switch closes it, so nothing carries over to the next one.
import { createContext, type ReactNode, use, useEffect, useMemo } from "react";
import { createClient } from "./roomcast.ts";
import { type Account, identityIn } from "./users.ts";

const Context = createContext<(Account & { identity: string; client: ReturnType<typeof createClient> }) | null>(null);

export function Session({ account, children }: { account: Account; children: ReactNode }) {
  const { me, org } = account;
  const session = useMemo(() => ({ me, org, identity: identityIn(org, me.id), client: createClient(me.id, org) }), [me, org]);
  useEffect(() => () => session.client.close(), [session]);
  // The key resets the components' own state, such as a draft.
  return <Context key={session.identity} value={session}>{children}</Context>;
}

export function useSession() {
  const session = use(Context);
  if (!session) throw new Error("useSession needs a Session above it");
  return session;
}
