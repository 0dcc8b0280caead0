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
}
