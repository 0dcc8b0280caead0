// Creates an empty policy branch.

import { go, link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { Field, FormDialog, useDraft } from '../lib/form.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { h, html } from '../lib/ui.js';

/** @param {{prefix: string, close: () => void}} props `prefix`: the suggested start of the name */
export function NewPolicy({ prefix, close }) {
  const [draft, update, discard] = useDraft('new-policy', { name: prefix, description: '' });
  const name = draft.name.trim().replace(/^\/+/, '');
  const annotations = draft.description ? { description: draft.description } : undefined;
  const change = usePolicyChange(name && !name.endsWith('/') ? [{ op: 'declare', id: `policy:${name}`, annotations }] : []);
  const action = useAction();
  const exists = change.isReady && !change.created.length;
  async function submit() {
    await change.apply();
    discard();
    go(link('policy', name));
  }
  return h(
    FormDialog,
    { title: 'Create policy', text: 'Create', action, isReady: change.isReady && !exists, submit, close },
    h(Field, {
      label: 'Name',
      required: true,
      hint: 'To nest the policy in another one, enter its full path, such as payments/prod.',
      value: draft.name,
      onChange: (value) => update({ name: value }),
    }),
    h(Field, { label: 'Description (optional)', value: draft.description, onChange: (description) => update({ description }) }),
    exists
      ? html`<p class="callout warn" role="alert">The policy <a href=${link('policy', name)}>${name}</a> already exists.</p>`
      : h(ChangePreview, { change }),
  );
}
