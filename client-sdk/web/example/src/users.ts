// The mock user directory, for the page and the server.

export interface User {
  id: string;
  name: string;
  org: string;
  isAdmin?: boolean;
}

const USERS: User[] = [
  { id: "ada", name: "Ada Lovelace", org: "acme", isAdmin: true },
  { id: "grace", name: "Grace Hopper", org: "acme" },
  { id: "alan", name: "Alan Turing", org: "acme" },
  { id: "hedy", name: "Hedy Lamarr", org: "globex", isAdmin: true },
  { id: "emmy", name: "Emmy Noether", org: "globex" },
];

export const ORGS = [...new Set(USERS.map((user) => user.org))];
export const usersOf = (org: string) => USERS.filter((user) => user.org === org);
export const findUser = (id: string | null) => USERS.find((user) => user.id === id);
