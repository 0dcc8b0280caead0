// Creates a host with access to secrets, and shows its API key once.

import { ApiKey } from '../forms/api-key.js';
import { useNewRole } from '../forms/new-role.js';
import { link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { Field, Submit, useDebounced, useDraft } from '../lib/form.js';
import { Card, PageHeader, Result, Trouble, split } from '../lib/parts.js';
import { ChangePreview } from '../lib/policy-change.js';
import { account, session } from '../lib/session.js';
import { Snippets } from '../lib/snippets.js';
import { h, html, useEffect, useState } from '../lib/ui.js';

const SUGGESTIONS_MAX = 8;

/** @typedef {{host: string, apiKey: string, secret?: string}} Application */

/** @param {PageProps} props */
export function NewApplication({ address }) {
  // A draft, so that the key is still shown if the user left the page during the request.
  const [added, setAdded, forget] = useDraft('added-application', /** @type {Application} */ ({ host: '', apiKey: '' }));
  useEffect(() => {
    if (!added.apiKey) return undefined;
    document.querySelector('h1')?.focus();
    return forget;
  }, [added.apiKey]);
  const crumbs = [['Identities', link('identities', 'host')]];
  if (added.apiKey) {
    const done = html`<a class="button main" href=${link('identity', `host/${added.host}`)}>Done</a>`;
    return html`${h(PageHeader, { title: 'Application added', description: `The application logs in as host/${added.host}.`, crumbs }, done)}
      ${h(Card, { title: 'API key' }, h(ApiKey, added))} ${h(Card, { title: 'Connect' }, h(Snippets, added))}`;
  }
  const description = 'An application logs in as a host with an API key, and can read the secrets that you select.';
  return html`${h(PageHeader, { title: 'Add application', description, crumbs })}
    ${session.value?.sees.creates
      ? h(Form, { preselected: address.query.getAll('secret'), onAdded: setAdded })
      : html`<p class="callout">You need the create privilege on a policy to add an application.</p>`}`;
}

/** @param {{preselected: string[], onAdded: (application: Application) => void}} props */
function Form({ preselected, onAdded }) {
  const action = useAction();
  const [{ secrets }, update, discard] = useDraft(`application-secrets ${preselected}`, { secrets: preselected });
  const { id, fields, confirmation, change, isReady, create } = useNewRole('host', (role) =>
    secrets.map((name) => ({ op: 'permit', role, privileges: ['read', 'execute'], resource: `variable:${name}` })));
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      onAdded({ host: split(id)[1], apiKey: await create(), secret: secrets[0] });
      discard();
    });
  }
  return html`<section class="form-layout">
    <form class="form" onSubmit=${submit}>
      ${fields} ${h(SecretList, { selected: secrets, onChange: (names) => update({ secrets: names }) })} ${confirmation}
      ${h(Result, { of: action })}
      <p class="buttons">${h(Submit, { action, isReady, text: 'Add application' })}<a class="button" href=${link('identities', 'host')} onClick=${discard}>Cancel</a></p>
    </form>
    ${h(ChangePreview, { change })}
  </section>`;
}

/** @param {{selected: string[], onChange: (names: string[]) => void}} props */
function SecretList({ selected, onChange }) {
  const [search, setSearch] = useState('');
  const words = useDebounced(search);
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const { data, error, again } = useLoaded(words, (signal) =>
    get(`/resources/${part(account.value)}/variable`, { query: { words, limit: SUGGESTIONS_MAX }, signal }));
  const names = new Set([...(data ?? []).map((secret) => split(secret.id)[1]), ...selected]);
  /** @param {string} name */
  const item = (name) => html`<li key=${name}><label>
    <input type="checkbox" checked=${selected.includes(name)}
      onChange=${() => onChange(selected.includes(name) ? selected.filter((other) => other !== name) : [...selected, name])} />${name}
  </label></li>`;
  const more = data?.length === SUGGESTIONS_MAX ? ' Search to find more.' : '';
  const hint = data?.length === 0 ? 'No secrets found. You can also grant access later.' : `${selected.length} selected.${more}`;
  return h(
    Field,
    { label: 'Secrets to read', type: 'search', placeholder: 'Type to search', hint, value: search, onChange: setSearch },
    error ? h(Trouble, { error, again }) : html`<ul class="list checklist">${[...names].map(item)}</ul>`,
  );
}
