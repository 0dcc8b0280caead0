interface Lease {
  id: string;
  variable: string;
  issuer: string;
  holder: string;
  username: string;
  state: 'creating' | 'active' | 'revoking';
  expires_at: string;
}

interface IssuerStatus {
  name: string;
  creating: number;
  active: number;
  revoking: number;
  oldest_revoking_seconds: number | null;
  leftover_count: number;
  leftover_users: { username: string; reason: string }[];
  risks?: string[];
  failing: boolean;
  last_error: string | null;
  last_error_at: string | null;
  last_sweep_at: string | null;
}
