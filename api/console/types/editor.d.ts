interface DryRun {
  /** Set if the text declares only the target branch itself, and so belongs in this branch. */
  parent_branch?: string;
  impact?: LoadImpact;
}

interface AuditPage {
  has_gaps?: boolean;
}
