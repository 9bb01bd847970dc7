// The JSON of the routes that the console reads, as far as it uses them. `/v1/openapi.json` describes all fields.

export type Grade = "healthy" | "degraded" | "unavailable";

export interface Whoami {
  user: string;
  role: string | null;
  server: string | null;
  version: string;
  may: Record<"cluster" | "change" | "users" | "clients" | "settings" | "slowlog" | "policy" | "keys", boolean>;
}

export interface SlotCounts {
  total: number;
  whole: number;
  short: number;
  no_quorum: number;
}

export interface Finding {
  grade: Grade;
  server: string | null;
  message: string;
  remedy: string | null;
  command: string | null;
}

export interface Weakening {
  kind: string;
  message: string;
  remedy: string;
  count: number;
  clients: { server: string; address: string; name: string; library: string; user: string; command: string; age_ms: number }[];
}

export interface TrafficPoint {
  time_ms: number;
  reads: number;
  writes: number;
  errors: number;
  p99_us: number | null;
}

export interface Cluster {
  now_ms: number;
  cluster: string | null;
  epoch: number;
  replicas: number;
  default_is_admin: boolean;
  grade: Grade;
  summary: string;
  findings: Finding[];
  weakenings: Weakening[];
  servers: { name: string; state: string; safe_to_stop: boolean | null; not_safe_to_stop: string | null }[];
  slots: SlotCounts;
  keys: number;
  data_bytes: number;
  hints: number;
  traffic: { step_ms: number; points: TrafficPoint[] };
  last_backup_at_ms: number | null;
  certificate: { server: string; expires_at_ms: number } | null;
}

export interface Hints {
  member: string;
  hints: number;
  bytes: number;
  oldest_age_ms: number;
}

export interface Link {
  to: string;
  state: string;
  round_trip_ms: number | null;
  encrypted: boolean | null;
  error: string | null;
}

export interface Numbers {
  version: string;
  uptime_ms: number;
  epoch: number;
  not_ready: string | null;
  keys: number;
  data_bytes: number;
  disk_bytes: number | null;
  disk_free_bytes: number | null;
  disk_full: boolean;
  cpu_permille: number | null;
  clients: number;
  requests: number;
  errors: number;
  p99_us: number | null;
  sync_p99_us: number | null;
  clock: { state: string; off_ms: number };
  hints: Hints[];
  repair_lag_ms: number;
  incomplete_slots: number;
  certificate_expires_at_ms: number | null;
  links: Link[];
}

export interface Server {
  name: string;
  state: string;
  answers: boolean;
  error: string | null;
  age_ms: number | null;
  address: string;
  http_address: string;
  dc: string;
  rack: string;
  weight: number;
  slots: number;
  numbers: Numbers | null;
}

export interface Member {
  name: string;
  state: string;
  dc: string;
  rack: string;
  slots: number;
  next_slots: number | null;
}

export interface Group {
  owners: string[];
  stand_ins: string[];
  next: string[] | null;
}

export interface Layout {
  groups: Group[];
  runs: [length: number, group: number][];
}

export interface Ring {
  epoch: number;
  slots: SlotCounts;
  health: string;
  members: Member[];
  hints: (Hints & { holder: string })[];
  layout: Layout | null;
}

export interface Change {
  stage: string;
  summary: string;
  began_at_ms: number | null;
  slots: number;
  slots_copied: number;
  bytes: number | null;
  bytes_copied: number | null;
  left_ms: number | null;
  pace: number | null;
  waits_for: string[];
  reasons: string[];
  members: { member: string; ready: boolean; slots: number; left: { slots_to_copy: number } | null }[];
}

export interface Changes {
  now_ms: number;
  new_servers: string[];
  change: Change | null;
  earlier: { epoch: number; summary: string; outcome: string; began_at_ms: number | null; ended_at_ms: number }[];
}

export interface Events {
  now_ms: number;
  events: { time_ms: number; kind: string; message: string }[];
}

export interface KeyName {
  db: number;
  base64: string;
}

export interface HotKey extends KeyName {
  owners: string[];
  requests_per_second: number;
  reads_per_second: number;
  writes_per_second: number;
  share: number;
  samples: number;
}

export interface ListedKey extends KeyName {
  owners: string[];
  type: string;
  bytes: number;
  values: number;
  ttl_ms: number | null;
}

export interface KeyPage {
  keys: ListedKey[];
  cursor: string | null;
  progress: number;
  examined: number;
  matched: number;
  missing_slots: number;
  warnings: string[];
}

export interface Version {
  bytes: number;
  dot: string;
  kind: string;
  time: string;
  ttl_ms: number | null;
}

export interface ShownVersion extends Version {
  cut: boolean;
  returned_by_get: boolean;
}

export interface StringValue extends ShownVersion {
  type: "string";
  base64: string;
}

export type Elements = Record<string, string> | (string | { member: string; score: number | string })[];

export interface Collection extends ShownVersion {
  type: "hash" | "set" | "zset" | "list";
  value?: Elements;
  value_base64?: Elements;
  length: number;
  element_cut: boolean;
}

export type Value = StringValue | Collection;

export interface KeyCopy {
  member: string;
  answered: boolean;
  tombstone: boolean;
  digest: string | null;
  versions: Version[];
}

export interface Key extends KeyName {
  slot: number;
  tombstone: boolean;
  read_error: string | null;
  context: string | null;
  values: Value[];
  owners: KeyCopy[] | null;
}

export interface Client {
  id: number;
  address: string;
  name: string;
  user: string;
  library: string;
  db: number;
  age_s: number;
  idle_s: number;
  command: string;
}

export interface Setting {
  name: string;
  value: string | null;
  source: string;
  default: string | null;
  skipped: string | null;
}

export interface SlowCommand {
  id: number;
  time_ms: number;
  took_us: number;
  command: string;
  key: string | null;
  redacted: boolean;
  address: string;
  client: string;
}

export interface Policy {
  version: number;
  members: { member: string; up_to_date: boolean }[];
  changes: { version: number; time_ms: number; author: string; summary: string }[];
}

/** The answer of each route below `/v1/`. */
export interface Routes {
  whoami: Whoami;
  cluster: Cluster;
  servers: { servers: Server[] };
  ring: Ring;
  change: Changes;
  events: Events;
  users: { users: { name: string; enabled: boolean; has_password: boolean; role: string | null; rules: string }[] };
  policy: Policy;
  clients: { total: number; clients: Client[] };
  settings: { settings: Setting[] };
  slowlog: { entries: SlowCommand[] };
  "keys/hot": { keys: HotKey[]; requests_per_second: number; sample_one_in: number; warnings: string[] };
  "keys/largest": KeyPage;
  "keys/siblings": KeyPage;
  "keys/search": KeyPage;
  "keys/key": Key;
}
