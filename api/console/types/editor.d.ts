interface DryRun {
  /** Set if the text declares only the target branch itself, and so belongs in this branch. */
  parent_branch?: string;
}

interface AuditPage {
  has_gaps?: boolean;
}
