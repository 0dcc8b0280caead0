/** `GET /cluster/status` */
interface ClusterStatus {
  leader: number | null;
  active_site?: string;
  members: { id: number; name: string; votes: boolean; site?: string }[];
  health: { status: 'healthy' | 'warning' | 'critical'; problems: HealthProblem[] };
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
