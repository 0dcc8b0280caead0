/** `POST /policy-edits/{account}` */
type PolicyEdit =
  | { op: 'declare'; id: string; annotations?: Record<string, string>; body?: PolicyEdit[] }
  | { op: 'delete'; id: string }
  | { op: 'permit' | 'deny'; role: string; privileges: string[]; resource: string }
  | { op: 'grant' | 'revoke'; role: string; member: string };

/** `POST /policies/{account}/policy/{id}` */
interface PolicyLoaded {
  version: number;
  created_roles: Record<string, { id: string; api_key?: string }>;
  warnings?: string[];
  impact?: LoadImpact;
}

interface LoadImpact {
  deleted_roles: string[];
  deleted_secrets: string[];
  removed_access: LoadImpact['restored_access'];
  restored_roles: string[];
  restored_access: { role: string; resource: string; privileges: string[]; removed_by: number | null }[];
  unlisted: number;
  is_incomplete: boolean;
}
