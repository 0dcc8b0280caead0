// Deletes a secret or a policy.

import { go, link } from '../lib/address.js';
import { useAction, usePausedRefreshes } from '../lib/api.js';
import { baseName, changeFolder, folderLink, isFolderPath, notice, parentOf } from '../lib/folders.js';
import { Field, FormDialog } from '../lib/form.js';
import { split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { hasPolicyPrivilege } from '../lib/secrets.js';
import { h, html, useState } from '../lib/ui.js';

/** @param {string} kind */
function describe(kind) {
  if (kind === 'variable') return { title: 'Delete secret', list: link('secrets'), scope: 'all versions of the secret' };
  return { title: 'Delete policy', list: link('policies'), scope: 'the policy and everything that it owns' };
}

/** A secret that no policy declares can be deleted without a policy load. @param {Resource} resource */
function isDeletedInFolder({ id, policy, privileges }) {
  const [kind, name] = split(id);
  return kind === 'variable' && !policy && isFolderPath(parentOf(name)) && Boolean(privileges?.includes('update'));
}

/** @param {{resource?: Resource}} props */
export function DeleteButton({ resource }) {
  const [isOpen, setOpen] = useState(false);
  if (!resource || !(isDeletedInFolder(resource) || hasPolicyPrivilege(resource, 'update'))) return null;
  return html`<button type="button" class="danger" onClick=${() => setOpen(true)}>${describe(split(resource.id)[0]).title}</button>
    ${isOpen && h(DeleteDialog, { id: resource.id, needsLoad: !isDeletedInFolder(resource), close: () => setOpen(false) })}`;
}

/** @param {{id: string, needsLoad: boolean, close: () => void}} props */
function DeleteDialog({ id, needsLoad, close }) {
  const [kind, name] = split(id);
  const { title, list, scope } = describe(kind);
  const [typed, setTyped] = useState('');
  const change = usePolicyChange(needsLoad ? [{ op: 'delete', id }] : []);
  // The page behind the dialog can learn of the deletion before the response arrives, and would show "not found".
  usePausedRefreshes();
  async function submit() {
    const parent = parentOf(name);
    const [load] = needsLoad ? await change.apply() : [];
    const { index, warnings } = load ? { index: load.undoIndex, warnings: load.warnings } : await changeFolder(parent, { delete: [baseName(name)] });
    if (kind !== 'variable') return go(list);
    const path = isFolderPath(parent) ? parent : '';
    notice.value = { path, text: `Deleted ${path ? baseName(name) : name}.`, warnings, index };
    return go(folderLink(path));
  }
  // A name can contain a newline, which cannot be typed into the field.
  const isConfirmed = typed.replace(/\s/g, '') === name.replace(/\s/g, '');
  return h(
    FormDialog,
    { title, text: 'Delete', isDanger: true, staysOpen: true, action: useAction(), isReady: (!needsLoad || change.isReady) && isConfirmed, submit, close },
    html`<p>This deletes ${scope}. Unless undo is disabled, you can revert this for a limited time.</p>`,
    h(Field, { label: `Type ${name} to confirm`, required: true, value: typed, onChange: setTyped }),
    needsLoad && h(ChangePreview, { change }),
  );
}
