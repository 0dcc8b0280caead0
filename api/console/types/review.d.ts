// The responses of /review.

interface ReviewPage {
  since: string;
  complete_since: string;
  late_members: number;
  records_read: number;
  record_count: number;
  roles: ReviewedRole[];
  next: string | null;
}

interface ReviewedRole {
  role: string;
  created_at: string;
  state: 'active' | 'disabled' | 'invited' | 'invitation-expired' | 'locked';
  sources: { kind: string; name: string }[];
  factors: string[];
  groups: string[];
  mapped_groups: string[];
  last_login: string | null;
  may_have_later_login: boolean;
  last_request: string | null;
  owned_count: number;
  unused_permits: ReviewedPermit[];
  unknown_permits: ReviewedPermit[];
}

interface ReviewedPermit {
  resource: string;
  privileges: string[];
  granted_to: string;
  reason?: string;
}
