/** `GET /cluster/status` */
interface ClusterStatus {
  leader: number | null;
  active_site?: string;
  members: { id: number; name: string; votes: boolean; site?: string }[];
  health: { status: 'healthy' | 'warning' | 'critical'; problems: HealthProblem[]; advice?: Omit<HealthProblem, 'severity'>[] };
  jobs?: JobStatus[];
  expiring?: { kind: string; name: string; expires_at: string }[];
  edges?: ClusterEdge[];
}

interface ClusterEdge {
  host: string;
  phase: 'invited' | 'joined' | 'revoked';
  names: string[];
  lag_ms: number | null;
  /** `version` and `problem` come from the edge, and are untrusted. */
  version: string | null;
  problem: string | null;
  certificate_expires_at: string | null;
  problem_codes: string[];
}

interface JobStatus {
  name: string;
  member: string;
  failing: boolean;
  suspended?: boolean;
  last_success_at: string | null;
  last_error: string | null;
  last_error_at: string | null;
}

interface HealthProblem {
  severity: 'warning' | 'critical';
  code: string;
  message: string;
  /** Commands are enclosed in backticks. */
  remedy: string;
  member?: string;
}

/** `GET /health` */
interface NodeHealth {
  ready: boolean;
  degraded: boolean;
  writes?: { ok: boolean };
}
