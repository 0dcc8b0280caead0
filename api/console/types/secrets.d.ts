interface Resource {
  /** The caller's privileges on the enclosing policies, by policy ID, with `details=true`. */
  policy_privileges?: Record<string, string[]>;
}

/** The content of a value field: text, or the bytes of an uploaded file. */
interface SecretInput {
  text: string;
  file?: UploadedFile;
}

interface UploadedFile {
  name: string;
  bytes: Uint8Array<ArrayBuffer>;
}
