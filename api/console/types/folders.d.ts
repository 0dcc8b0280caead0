/** `GET /folders/{account}/{path}` */
interface Folder {
  id: string;
  can_create: boolean;
  can_share: boolean;
  keys: FolderKey[];
  count: number;
  folders: string[];
}

interface FolderKey {
  name: string;
  version: number | null;
  updated_at: string | null;
  can_read: boolean;
  can_update: boolean;
  is_dynamic: boolean;
  /** The policy that declares it. */
  policy: string | null;
}

/** `POST /folders/{account}/{path}` */
interface FolderChange {
  values?: Record<string, string>;
  base64?: boolean;
  descriptions?: Record<string, string>;
  file?: { name: string; format?: string; content: string; expand?: boolean };
  copy?: Record<string, string>;
  delete?: string[];
  overwrite?: boolean;
  skip_existing?: boolean;
}

interface FolderChangeResult {
  keys: KeyChange[];
  warnings?: string[];
}

interface KeyChange {
  name: string;
  action: 'added' | 'changed' | 'unchanged' | 'skipped' | 'conflict' | 'deleted';
  line?: number | null;
  warning?: string | null;
}

/** `GET /folder-exports/{account}/{path}` */
interface FolderExport {
  content: string;
  count: number;
  warnings?: string[];
}

/** `GET /folder-diffs/{account}/{path}` */
interface FolderDiff {
  folders: string[];
  keys: KeyDiff[];
}

interface KeyDiff {
  name: string;
  cells: { is_present: boolean; value_group: number | null }[];
}

interface Resource {
  /** Of variables and folders: the permits on the folders above. */
  inherited_permissions?: { privilege: string; role: string; policy?: string; folder: string }[];
}

interface Session {
  /** Where the user holds a permit. An older node omits them. */
  folders?: { path: string; can_create: boolean }[];
}
