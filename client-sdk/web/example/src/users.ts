// The mock user directory, for the page and the server.

export interface User {
  id: string;
  name: string;
  orgs: [string, ...string[]];
  /** The organisation that the user administers. */
  adminOf?: string;
}

/** A user within one of their organisations. */
export interface Account {
  me: User;
  org: string;
}

const USERS: User[] = [
  { id: "ada", name: "Ada Lovelace", orgs: ["acme", "globex"], adminOf: "acme" },
  { id: "grace", name: "Grace Hopper", orgs: ["acme"] },
  { id: "alan", name: "Alan Turing", orgs: ["acme"] },
  { id: "hedy", name: "Hedy Lamarr", orgs: ["globex"], adminOf: "globex" },
  { id: "emmy", name: "Emmy Noether", orgs: ["globex"] },
];

export const ORGS = [...new Set(USERS.flatMap((user) => user.orgs))];
export const usersOf = (org: string) => USERS.filter((user) => user.orgs.includes(org));
/** A revocation applies to all namespaces, so a user has another identity in each organisation. */
export const identityIn = (org: string, user: string) => `${user}@${org}`;
export const isAdmin = ({ me, org }: Account) => me.adminOf === org;

export function findAccount(query: URLSearchParams): Account | undefined {
  const me = USERS.find((user) => user.id === query.get("user"));
  const org = query.get("org") ?? me?.orgs[0];
  return me && org && me.orgs.includes(org) ? { me, org } : undefined;
}
