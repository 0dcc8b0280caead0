// Deletes a secret, a policy or a role.

import { go, link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { Field, FormDialog } from '../lib/form.js';
import { split } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { hasPolicyPrivilege } from '../lib/secrets.js';
import { h, html, useState } from '../lib/ui.js';

/** @param {string} kind */
function describe(kind) {
  if (kind === 'variable') return { title: 'Delete secret', list: link('secrets'), scope: 'all versions of the secret' };
  const list = kind === 'policy' ? link('policies') : link('identities', kind);
  return { title: `Delete ${kind}`, list, scope: `the ${kind} and everything that it owns` };
}

/** @param {{resource?: Resource}} props */
export function DeleteButton({ resource }) {
  const [isOpen, setOpen] = useState(false);
  if (!resource || !hasPolicyPrivilege(resource, 'update')) return null;
  return html`<button type="button" class="danger" onClick=${() => setOpen(true)}>${describe(split(resource.id)[0]).title}</button>
    ${isOpen && h(DeleteDialog, { id: resource.id, close: () => setOpen(false) })}`;
}

/** @param {{id: string, close: () => void}} props */
function DeleteDialog({ id, close }) {
  const [kind, name] = split(id);
  const { title, list, scope } = describe(kind);
  const [typed, setTyped] = useState('');
  const change = usePolicyChange([{ op: 'delete', id }]);
  async function submit() {
    await change.apply();
    go(list);
  }
  // A name can contain a newline, which cannot be typed into the field.
  const isConfirmed = typed.replace(/\s/g, '') === name.replace(/\s/g, '');
  return h(
    FormDialog,
    { title, text: 'Delete', isDanger: true, action: useAction(), isReady: change.isReady && isConfirmed, submit, close },
    html`<p>This deletes ${scope}. Unless undo is disabled, you can revert this on the History page for a limited time.</p>`,
    h(Field, { label: `Type ${name} to confirm`, required: true, value: typed, onChange: setTyped }),
    h(ChangePreview, { change }),
  );
}
