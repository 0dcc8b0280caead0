/** `GET /certificates/{account}/{serial}` */
interface CertificateDetails extends Certificate {
  certificate?: string | null;
  /** Starts at the root. */
  chain?: ChainCertificate[];
  can_renew?: boolean;
  can_revoke?: boolean;
  replaces?: string | null;
  replaced_by?: string | null;
  revoked_at?: string;
  revocation_reason?: number;
  /** The version of the variables of a declared certificate. */
  version?: number;
  warnings?: string[];
}

interface ChainCertificate {
  subject: string;
  fingerprint: string;
  not_before: string;
  not_after: string;
  pem: string;
}

/** TTLs are in seconds. */
interface CertificateProfile {
  name: string;
  allowed_names: string[];
  ttl: number;
  max_ttl: number;
}
