// Creates a secret: declares it in policy, and then stores its first value.

import { NO_VALUE, PathField, ValueField } from '../forms/secret-fields.js';
import { go, link } from '../lib/address.js';
import { asRefusal, useAction } from '../lib/api.js';
import { Field, Submit, formError, useDraft } from '../lib/form.js';
import { PageHeader, Result } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { secretId, valueBody, writeFirstValue } from '../lib/secrets.js';
import { h, html } from '../lib/ui.js';

/** @param {PageProps} props */
export function NewSecret({ address: { query } }) {
  const under = query.get('under') ?? '';
  // `declared` is the name that this form has declared, and `attempted` one that it may have declared.
  const initial = { name: under && `${under}/`, description: '', value: NO_VALUE, attempted: '', declared: '' };
  const [draft, update, discard] = useDraft('new-secret', initial);
  const name = draft.name.trim().replace(/^\//, '');
  const annotations = draft.description ? { description: draft.description } : undefined;
  const change = usePolicyChange(name && !name.endsWith('/') ? [{ op: 'declare', id: secretId(name), annotations }] : []);
  const exists = change.isReady && !change.created.length;
  const isTaken = exists && draft.attempted !== name;
  const action = useAction();

  async function create() {
    const body = valueBody(draft.value);
    if (!exists && draft.declared !== name) {
      await change.apply().catch((error) => {
        if (asRefusal(error).isUnknown) update({ attempted: name });
        throw error;
      });
    }
    update({ attempted: name, declared: name });
    if (!(await writeFirstValue(name, body))) {
      update({ attempted: '', declared: '' });
      change.refresh();
      throw formError(`${name} already has a different value, which was not changed.`);
    }
    discard();
    go(link('secret', name));
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(create);
  }

  const linkTo = (/** @type {string} */ secret) => html`<a href=${link('secret', secret)}>${secret}</a>`;
  const hint = 'Use slashes to group secrets, as in billing/db/password.';
  return html`${h(PageHeader, { title: 'Create secret', crumbs: [['Secrets', link('secrets')]] })}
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
          ${h(Submit, { action, text: 'Create secret', isReady: change.isReady && !isTaken })}
          <a class="button" href=${link('secrets', '', { under })} onClick=${discard}>Cancel</a>
        </p>
      </form>
      ${h(ChangePreview, { change })}
    </section>`;
}
