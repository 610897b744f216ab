// The API response fields that the console reads. Used only by the type checker, and not served.

export interface Member {
  id: number;
  address: string;
  up: boolean;
  last_contact_ms: number | null;
  error: string | null;
  votes: boolean;
}

export interface Gateway {
  id: number;
  address: string;
  connected: number;
}

export interface Group {
  group: number;
  leader: number | null;
  term: number;
  applied: number;
  connected: number;
  away: number;
}

export interface Backend {
  id: string;
  name: string;
  node: number;
  namespaces: string[];
  open_calls: number;
}

export interface Setting {
  key: string;
  value: string;
}

export interface DocumentStatus {
  version: number;
  applied_ms: number;
  problem: string | null;
  pending: { key: string; value: string; wanted: string }[];
  has_old_secret: boolean;
}

export interface Status {
  node_id: number;
  version: string;
  zone: string | null;
  ready: boolean;
  reason: string | null;
  nodes: Member[];
  gateways: Gateway[];
  groups: Group[];
  backends: Backend[];
  settings: Setting[];
  document: DocumentStatus | null;
  awaiting_restart?: string[];
}

export interface Problem {
  level: "error" | "warning";
  name: string;
  nodes: number[];
  what: string;
  help: string;
  see: string;
  details?: string[];
  caused_by?: number | null;
}

export interface RoundTrip {
  from: number;
  to: number;
  ms: number;
  max_ms: number | null;
}

export interface Problems {
  problems: Problem[];
  unreached: { node: number; message: string }[];
  round_trips: RoundTrip[];
  config_warnings?: { text: string; nodes: number[] }[];
  hosts?: { node: number; host: string; gateway: boolean }[];
}

export type Values = (number | null)[];

export interface Now {
  memory_bytes: number | null;
  memory_max_bytes: number | null;
  disk_free_bytes: number | null;
  disk_reserve_bytes: number | null;
  log_disk_bytes: number | null;
  sessions: number | null;
  sessions_max: number | null;
  state_bytes: number | null;
  state_max_bytes: number | null;
  backup_age_seconds: number | null;
  backup_overdue: number | null;
}

export interface Series {
  node: number;
  version: string;
  every_ms: number;
  until_ms: number;
  series: Record<string, Values>;
  now: Now;
  totals: { uptime_s: number };
}

export interface Refused {
  at_ms: number;
  kind: "connect" | "event" | "request";
  code: string;
  message: string;
  namespace: string | null;
  identity: string | null;
  socket: string | null;
  event: string | null;
}

export interface Slow {
  namespace: string;
  socket: string;
  identity: string | null;
  delivered: string;
}

export interface Namespace {
  name: string;
  group: number;
  leader: number | null;
  connected: number;
  away: number;
  rooms: number;
  events: number;
  event_bytes: number;
  memory_bytes: number | null;
  subscribers: number | null;
  fence: string | null;
}

export interface Fence {
  namespaces: string;
  closed: boolean;
  location: string;
  complete: boolean;
}

export interface Room {
  name: string;
  count: number;
  events?: number;
}

export interface Socket {
  id: string;
  identity: string | null;
  data: unknown;
  rooms: string[];
  connected: boolean;
}

export interface RoomMember {
  id: string;
  away: boolean;
  since: number;
  identity: string | null;
}

export interface Logged {
  offset: string;
  event: string;
  args: unknown[];
  attachments: string[];
  at: number;
  origin: string;
  sender: { identity: string | null } | null;
}

export interface Lifecycle {
  offset: string;
  kind: string;
  socket: string;
  identity: string | null;
  room: string | null;
  reason: string | null;
}

export interface Explained {
  lines: { level: "info" | "warning" | "error"; at_ms: number | null; text: string }[];
  verdict: string | null;
}
