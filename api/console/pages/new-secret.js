// Creates a secret in one step through its folder. Where that is not possible, it declares the secret in policy and then stores its value.

import { NO_VALUE, PathField, ValueField } from '../forms/secret-fields.js';
import { go, link } from '../lib/address.js';
import { asRefusal, useAction, useLoaded } from '../lib/api.js';
import { baseName, crumbsAbove, getFolder, isFolderPath, parentOf, storeValue } from '../lib/folders.js';
import { Field, Submit, formError, useDebounced, useDraft } from '../lib/form.js';
import { IdLink, PageHeader, Result, Trouble, Waiting } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { replaceValue, secretId, valueBody } from '../lib/secrets.js';
import { session } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

/** The folder of a secret, with that key if it exists. @param {string} name */
function useFolderOf(name) {
  const settled = useDebounced(name);
  const { data, error, again } = useLoaded(settled, async (signal) => {
    const isInFolder = settled.includes('/') && isFolderPath(settled);
    return { name: settled, folder: isInFolder ? await getFolder(parentOf(settled), { query: { key: baseName(settled) }, signal }) : undefined };
  });
  const isCurrent = data?.name === name;
  return { isCurrent, folder: isCurrent ? data.folder : undefined, error, again };
}

/** @param {PageProps} props */
export function NewSecret({ address: { query } }) {
  const under = query.get('under') ?? '';
  // `declared` is the name that this form has declared, and `attempted` one that it may have declared.
  const initial = { name: under && `${under}/`, description: '', value: NO_VALUE, attempted: '', declared: '' };
  const [draft, update, discard] = useDraft('new-secret', initial);
  const name = draft.name.trim().replace(/^\//, '');
  const annotations = draft.description ? { description: draft.description } : undefined;
  const isComplete = name !== '' && !name.endsWith('/');
  const lookup = useFolderOf(isComplete ? name : '');
  const mayDeclare = Boolean(session.value?.sees.creates);
  // Only a policy can declare a secret at the top level or in a place that Conclave manages.
  const folder = draft.attempted !== name && lookup.folder?.can_create ? lookup.folder : undefined;
  const needsLoad = isComplete && lookup.isCurrent && !folder;
  const change = usePolicyChange(needsLoad && mayDeclare ? [{ op: 'declare', id: secretId(name), annotations }] : []);
  const exists = folder ? folder.keys.length > 0 : change.isReady && !change.created.length;
  const isTaken = exists && draft.attempted !== name;
  const action = useAction();

  async function declare() {
    const body = valueBody(draft.value);
    if (!exists && draft.declared !== name) {
      await change.apply().catch((error) => {
        if (asRefusal(error).isUnknown) update({ attempted: name });
        throw error;
      });
    }
    update({ attempted: name, declared: name });
    if (!(await replaceValue(name, 0, body))) {
      update({ attempted: '', declared: '' });
      change.refresh();
      throw formError(`${name} already has a different value, which was not changed.`);
    }
  }
  async function create() {
    await (folder ? storeValue(name, draft.value.file?.bytes ?? draft.value.text, draft.description).finally(lookup.again) : declare());
    discard();
    go(link('secret', name));
  }
  function preview() {
    if (needsLoad && mayDeclare) return h(ChangePreview, { change });
    const content = () => {
      if (!isComplete) return html`<p class="soft">Enter a name to see where the secret is stored.</p>`;
      if (lookup.error) return h(Trouble, { error: lookup.error, again: lookup.again });
      if (needsLoad) return html`<p class="callout bad">You need write access to ${parentOf(name) ? `${parentOf(name)}/` : 'the top level'} to add this secret.</p>`;
      return folder ? html`<p>The secret is added to ${h(IdLink, { id: folder.id })}, and everyone who can read that folder can read it.</p>` : h(Waiting, { rows: 1 });
    };
    return html`<div class="preview" role="group" aria-label="Preview" aria-live="polite"><h2>Preview</h2>${content()}</div>`;
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(create);
  }

  const linkTo = (/** @type {string} */ secret) => html`<a href=${link('secret', secret)}>${secret}</a>`;
  const hint = 'Use slashes to group secrets, as in billing/db/password.';
  return html`${h(PageHeader, { title: 'Create secret', crumbs: crumbsAbove(under && `${under}/`) })}
    <section class="form-layout">
      <form class="form" onSubmit=${submit}>
        ${h(PathField, { label: 'Name', hint, required: true, value: draft.name, onChange: (typed) => update({ name: typed }) })}
        ${isTaken && html`<p class="callout bad" role="alert">${linkTo(name)} already exists. Open it to set a new value, or choose another name.</p>`}
        ${h(ValueField, { label: 'Value', value: draft.value, onChange: (value) => update({ value }) })}
        ${h(Field, { label: 'Description (optional)', value: draft.description, onChange: (description) => update({ description }) })}
        ${h(Result, { of: action })}
        ${draft.declared && !action.isBusy &&
        html`<p class="callout warn">${linkTo(draft.declared)} was created, but saving its value failed. Submit the form again to retry.</p>`}
        <p class="buttons">
          ${h(Submit, { action, text: 'Create secret', isReady: (Boolean(folder) || change.isReady) && !isTaken })}
          <a class="button" href=${link('secrets', '', { under })} onClick=${discard}>Cancel</a>
        </p>
      </form>
      ${preview()}
    </section>`;
}
