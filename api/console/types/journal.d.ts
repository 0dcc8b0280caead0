interface RowDifference {
  change: 'added' | 'changed' | 'removed';
  kind: string;
  id: string;
  role?: string;
  name?: string;
  before: RowAttributes | null;
  after: RowAttributes | null;
}

interface RowAttributes {
  owner?: string;
  admin_option?: boolean;
  value?: string;
  restricted_to?: string[];
}

/** An entry of `GET /undo/{account}` */
interface UndoEntry {
  index: number;
  at: string;
  actor: string | null;
  origin: string;
  policy: string | null;
  undoes: number | null;
  added: number;
  changed: number;
  removed: number;
  resources: string[];
  resource_count: number;
  /** Absent if the change is too mixed for one sentence. */
  summary?: string | null;
  can_undo: boolean;
  undone_by: number | null;
}

interface TrashItem {
  kind: string;
  id: string | null;
  count: number;
}

/** What an import, copy, move or deletion, or its undo, does to one secret. */
interface SecretChange {
  id: string;
  action: 'added' | 'changed' | 'deleted' | 'moved';
  from?: string | null;
  previous_version?: number | null;
  version?: number | null;
}

/** `POST /moves/{account}` */
interface MoveResult {
  secrets: SecretChange[];
  access: AccessChanges;
  warnings: string[];
}

/** `POST /undo/{account}/{index}` */
interface UndoResult {
  /** An older node omits them. */
  secrets?: SecretChange[];
  rows: RowDifference[];
  skipped: (RowDifference & { message: string })[];
  skipped_hidden: number;
  restored: TrashItem[];
  superseded: TrashItem[];
  trashed: TrashItem[];
  is_truncated: boolean;
  access: AccessChanges;
  conflicts?: { message: string }[];
}

/** An entry of `GET /trash/{account}` */
interface DeletedSecret {
  id: string;
  index: number;
  at: string;
  actor: string | null;
  versions: number;
  expires_at: string;
}
