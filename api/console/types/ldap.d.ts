/** `POST /ldap-sync/{account}/{name}/test` */
interface LdapTestResult {
  user_count: number;
  users: string[];
  group_count: number;
  groups: string[];
  skipped_count: number;
  skipped: { what: string; reason: string }[];
  user?: { name: string; groups: string[] };
}
