// Deletes a user, an application, a group or a layer, and offers to undo that.

import { go, link } from '../lib/address.js';
import { useAction, usePausedRefreshes } from '../lib/api.js';
import { notice } from '../lib/folders.js';
import { Field, FormDialog } from '../lib/form.js';
import { counted, split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { hasPolicyPrivilege } from '../lib/secrets.js';
import { h, html, useState } from '../lib/ui.js';

/** @param {string} kind */
const noun = (kind) => (kind === 'host' ? 'application' : kind);

/** @param {{role?: Resource}} props */
export function DeleteRoleButton({ role }) {
  const [isOpen, setOpen] = useState(false);
  if (!role || !hasPolicyPrivilege(role, 'update')) return null;
  return html`<button type="button" class="danger" onClick=${() => setOpen(true)}>Delete ${noun(split(role.id)[0])}</button>
    ${isOpen && h(DeleteDialog, { id: role.id, close: () => setOpen(false) })}`;
}

/** @param {{id: string, close: () => void}} props */
function DeleteDialog({ id, close }) {
  const [kind, name] = split(id);
  const [typed, setTyped] = useState('');
  const change = usePolicyChange([{ op: 'delete', id }]);
  // The page behind the dialog can learn of the deletion before the response arrives, and would show "not found".
  usePausedRefreshes();
  async function submit() {
    const [{ warnings, undoIndex }] = await change.apply();
    notice.value = { path: '/identities', text: `Deleted ${noun(kind)} ${name}.`, warnings, index: undoIndex };
    go(link('identities', kind));
  }
  const owned = change.loads.flatMap((load) => load.result.deleted?.items ?? []).filter((item) => item.identifier !== id);
  // A name can contain a newline, which cannot be typed into the field.
  const isConfirmed = !owned.length || typed.replace(/\s/g, '') === name.replace(/\s/g, '');
  const scope = kind === 'user' || kind === 'host' ? 'credentials, permits and memberships' : 'permits and memberships';
  return h(
    FormDialog,
    { title: `Delete ${noun(kind)}`, text: 'Delete', isDanger: true, staysOpen: true, action: useAction(), isReady: change.isReady && isConfirmed, submit, close },
    html`<p>This deletes ${name}, with all ${scope}. Unless undo is disabled, you can revert this for a limited time.</p>`,
    owned.length > 0 && [
      html`<p class="callout bad" role="alert">This also deletes ${counted(owned.length, 'resource')} that the ${noun(kind)} owns.</p>`,
      h(Field, { label: `Type ${name} to confirm`, required: true, value: typed, onChange: setTyped }),
    ],
    h(ChangePreview, { change }),
  );
}
