// Answers of the server, as far as the console reads them. node/docs/openapi.json describes them in full.

/** How somebody can log in. */
type Way =
  | { type: 'password' }
  | { type: 'ldap'; service: string }
  | { type: 'oidc'; service: string; name: string };

/** `GET /ui/session` */
interface Session {
  account: string;
  login: string;
  /** Full id, such as `dev:user:admin`. */
  role: string;
  way: string;
  /** Seconds until it ends without further use. */
  ends_in: number;
  ways: Way[];
  sees: Record<'audit' | 'cluster' | 'certificates' | 'authenticators' | 'ldap_sync' | 'leases' | 'root_policy' | 'identities' | 'policies' | 'creates' | 'requests', boolean>;
  requests_to_approve: number;
  takes_writes: boolean;
  leader_url: string | null;
}

/** `GET /resources/{account}/{kind}/{identifier}` */
interface Resource {
  id: string;
  owner: string;
  policy?: string;
  created_at: string;
  permissions: { privilege: string; role: string; policy?: string }[];
  annotations: { name: string; value: string; policy?: string }[];
  secrets?: SecretVersion[];
  policy_versions?: PolicyVersion[];
  /** Of users and hosts only. */
  restricted_to?: string[];
  disabled?: boolean;
  disabled_by_administrator?: boolean;
  /** Of the caller, with `details=true`. */
  privileges?: string[];
}

interface SecretVersion {
  deleted?: boolean;
  destroyed?: boolean;
  version: number;
  expires_at: string | null;
  created_at?: string;
}

interface PolicyVersion {
  version: number;
  created_at: string;
  policy_text: string;
  role: string;
  client_ip: string;
}

/** `GET /resources/{account}/{kind}?count=true&branches=true` */
interface Counts {
  count: number;
  branch_count: number;
  branches: { name: string; count: number }[];
}

/** `GET /access/{account}/{kind}/{identifier}` */
interface Access {
  privilege: string;
  count: number;
  roles: {
    role: string;
    chain: { grant: 'member' | 'owner' | 'permit'; of: string; policy: string | null }[];
    is_disabled?: boolean;
    is_partly_hidden: boolean;
    /** The chain is longer than the server shows. */
    is_truncated: boolean;
    has_other_chains: boolean;
  }[];
}

/** The privilege `*` is ownership. */
interface AccessChanges {
  changes: { role: string; resource: string; before: string[]; after: string[] }[];
  hidden_resources: number;
  hidden_roles: number;
  is_truncated: boolean;
}

/** `POST /policies/…?dryRun=true&access=true` */
interface DryRun {
  warnings?: string[];
  created?: { items: { identifier: string }[] };
  updated?: { after: { items: { identifier: string }[] } };
  deleted?: { items: { identifier: string }[] };
  access?: AccessChanges;
  errors?: { line: number | null; message: string }[];
  error?: { line?: undefined; message: string };
}

/** `GET /branches/{account}` */
interface Branches {
  branches: { branch: string; name: string; owner: { kind: string; id: string }; annotations: Record<string, string> }[];
  count: number;
}

/** `GET /audit?paged=true` */
interface AuditPage {
  records: AuditRecord[];
  next: number | null;
  searched_back_to: string;
}

interface AuditRecord {
  timestamp: string;
  facility: number;
  severity: number;
  procid: string;
  msgid: string;
  message: string;
  sdata: Record<string, Record<string, string>>;
}

/** `GET /certificates/{account}` */
interface CertificatePage {
  certificates: Certificate[];
  next: string | null;
}

interface Certificate {
  /** Absent until the first one is issued. */
  serial_number: string | null;
  state: string;
  reason?: string;
  names?: string[];
  issuer?: string;
  generation?: number;
  profile?: string;
  usage?: string;
  host?: string | null;
  /** Of a declared certificate; null if the caller may not see the policy. */
  policy?: string | null;
  protocol?: string;
  not_before?: string;
  not_after?: string;
  renew_at?: string;
  /** Empty if the caller may not see the private key; the counts are always complete. */
  consumers?: { role: string; fetched_at: string | null; is_behind: boolean }[];
  consumer_count?: number;
  behind_count?: number;
}

/** `POST /{authenticator}/{service}/{account}/status` */
interface LoginTest {
  fits: boolean;
  role?: string;
  steps: { check: string; fits: boolean; found?: unknown; why?: string }[];
}

/** `GET /ca/{account}` */
interface Authority {
  /** During an upgrade, an older node omits the profiles and roots. */
  profiles?: CertificateProfile[];
  roots?: string[];
  name: string;
  failure: string | null;
  generations: {
    generation: number;
    status: 'published' | 'active' | 'retired';
    chain: ChainCertificate[];
  }[];
}

/** `GET /cluster/certificates` */
interface ClusterCertificate {
  name: string;
  revision: number;
  issuer: string;
  usage: string;
  subject: string;
  names: string[];
  not_before: string;
  not_after: string;
  renew_at: string;
  state: string;
  reason: string | null;
  consumers: { node: string; loaded: boolean }[];
}

/** `GET /cluster` */
interface ClusterMembers {
  node: string;
  leader: string | null;
  term: number;
  active_site?: string;
  members: Member[];
}

interface Member {
  name: string;
  role: 'leader' | 'standby' | 'passive' | 'follower';
  site?: string;
  api_url: string;
  contact: 'heard' | 'silent' | 'unknown';
  last_heard: string | null;
  lag_entries: number | null;
  version: string | null;
  unhealthy_reason: string | null;
  disk: { free_bytes: number; is_low: boolean } | null;
  clock_ahead_ms: number | null;
}

/** `GET /cluster/history` */
interface ClusterHistory {
  node: string;
  samples: Sample[];
  elections: { at: string; term: number; leader: string }[];
}

interface Sample {
  at: string;
  leader: string | null;
  lag_entries: number;
  silent_members: number;
  requests: number;
  errors: number;
}

/** `GET /ldap-sync/{account}/{name}` */
interface SyncPreview {
  people: number;
  groups: number;
  changes: string;
  created: string[];
  updated: string[];
  deleted: string[];
  removed: string[];
  skipped: { what: string; reason: string }[];
  notes?: { what: string; reason: string }[];
  guard?: string;
}

/** `GET /ldap-sync/{account}/{name}/runs` */
interface SyncRun {
  at: string;
  by: string;
  outcome: 'applied' | 'unchanged' | 'stopped' | 'failed';
  reason?: string;
  created: number;
  updated: number;
  removed: number;
  held?: number;
}

/** A response of `/ui/session`. The status is 0 if the user has canceled a second factor. */
interface SessionResponse {
  status: number;
  json: any;
  reason: string;
}

interface PasskeyOptions {
  challenge: string;
  rp_id: string;
  former_rp_id?: string;
  user_id: string;
  user_name: string;
  credential_ids: string[];
}

interface FactorPrompt {
  ticket: string;
  accepts_totp: boolean;
  passkey: PasskeyOptions | null;
  enrollment: { uri: string; qr_code: string } | null;
}

type FactorDialog = (prompt: FactorPrompt, send: (answer: object) => Promise<SessionResponse>) => Promise<SessionResponse>;

/** `GET /requests/{account}/{id}`. The list omits the last three fields. */
interface AccessRequest {
  id: string;
  status: string;
  group: string;
  member: string;
  ttl: number;
  reason: string;
  created_at: string;
  approvals_required: number;
  approvers: string[];
  granted_by: string | null;
  started_at: string | null;
  expires_at: string | null;
  closed_at: string | null;
  closed_by: string | null;
  denial_reason: string | null;
  possible_approvers?: { users: string[]; groups: string[]; has_more: boolean };
  can_decide: boolean;
  can_end: boolean;
  access: AccessChanges | null;
  warnings: string[];
  fetched: string[] | null;
}

interface RequestableGroup {
  group: string;
  max_ttl: number;
  approvals_required: number;
}
