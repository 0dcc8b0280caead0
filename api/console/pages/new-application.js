// Creates a host with access to secrets, and shows its API key once.

import { ApiKey } from '../forms/api-key.js';
import { useNewRole } from '../forms/new-role.js';
import { link } from '../lib/address.js';
import { get, part, useAction, useLoaded } from '../lib/api.js';
import { ancestors, cleanPath, getFolder, isFolderPath } from '../lib/folders.js';
import { Field, Submit, useDebounced, useDraft } from '../lib/form.js';
import { Card, Icon, PageHeader, Result, Trouble, split } from '../lib/parts.js';
import { ChangePreview } from '../lib/policy-change.js';
import { account, session } from '../lib/session.js';
import { Snippets } from '../lib/snippets.js';
import { h, html, useEffect, useState } from '../lib/ui.js';

const [LISTED_MAX, SEARCHED_MAX] = [30, 200];

/** @typedef {{host: string, apiKey: string, secrets: string[]}} Application */

/** @param {PageProps} props */
export function NewApplication({ address }) {
  // A draft, so that the key is still shown if the user left the page during the request.
  const [added, setAdded, forget] = useDraft('added-application', /** @type {Application} */ ({ host: '', apiKey: '', secrets: [] }));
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
  const description = 'An application logs in as a host with an API key, and can read the folders and secrets that you select.';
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
    secrets.map((name) => ({ op: 'permit', role, privileges: ['read', 'execute'], resource: name.endsWith('/') ? `folder:${name.slice(0, -1)}` : `variable:${name}` })));
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      const examples = await Promise.all(secrets.map(exampleIn));
      onAdded({ host: split(id)[1], apiKey: await create(), secrets: examples });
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

/** The name of a secret that the examples can fetch. @param {string} name a secret, or a folder with a trailing slash */
async function exampleIn(name) {
  if (!name.endsWith('/')) return name;
  const folder = await getFolder(name.slice(0, -1), { query: { limit: 1 } }).catch(() => undefined);
  return name + (folder?.keys[0]?.name ?? 'SECRET_NAME');
}

/** Folders have a trailing slash. @param {{selected: string[], onChange: (names: string[]) => void}} props */
function SecretList({ selected, onChange }) {
  const [search, setSearch] = useState('');
  const words = useDebounced(search.trim());
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const { data = [], error, again } = useLoaded(words, (signal) =>
    get(`/resources/${part(account.value)}/variable`, { query: { words, limit: SEARCHED_MAX }, signal }));
  const secrets = data.map((secret) => split(secret.id)[1]);
  // A folder that is still empty can be selected by typing its path.
  const folders = [...new Set([...secrets.flatMap(ancestors), ...(words.endsWith('/') ? [cleanPath(words)] : [])])].filter(isFolderPath).toSorted();
  const listed = [...folders.slice(0, LISTED_MAX).map((path) => `${path}/`), ...secrets.slice(0, LISTED_MAX)];
  const isIncluded = (/** @type {string} */ name) => selected.some((other) => other !== name && other.endsWith('/') && name.startsWith(other));
  /** @param {string} name */
  const toggle = (name) =>
    onChange(selected.includes(name) ? selected.filter((other) => other !== name) : [...selected.filter((other) => !name.endsWith('/') || !other.startsWith(name)), name]);
  /** @param {string} name */
  const item = (name) => html`<li key=${name}><label>
    <input type="checkbox" checked=${selected.includes(name) || isIncluded(name)} disabled=${isIncluded(name)} onChange=${() => toggle(name)} />
    ${h(Icon, { name: name.endsWith('/') ? 'folder' : 'key' })}${name}
  </label></li>`;
  const names = [...new Set([...selected.filter((name) => !listed.includes(name)), ...listed])];
  const hint = `${selected.length} selected. A folder includes the secrets that are added later. For an empty folder, type its path with a trailing slash.`;
  return h(
    Field,
    { label: 'Folders and secrets to read', type: 'search', placeholder: 'Type to search', hint, value: search, onChange: setSearch },
    error ? h(Trouble, { error, again }) : names.length > 0 && html`<ul class="list checklist">${names.map(item)}</ul>`,
    Math.max(secrets.length, folders.length) > LISTED_MAX &&
      html`<p class="hint warn" role="status">Not all matches are listed. Select their folder to include them all, or narrow the search.</p>`,
  );
}
