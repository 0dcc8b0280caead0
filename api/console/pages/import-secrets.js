// Imports a .env file. It is parsed in the browser, so no value is sent before the user confirms.

import { FileButton, PathField } from '../forms/secret-fields.js';
import { link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { parseDotenv } from '../lib/dotenv.js';
import { Submit, useDraft } from '../lib/form.js';
import { Card, EmptyState, PageHeader, Result, Tag, counted, soft, table } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { secretId, writeFirstValue, writeValue } from '../lib/secrets.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {import('../lib/dotenv.js').Entry} Entry */

const KEYS_MAX = 1000;
/** @type {ReturnType<typeof parseDotenv> & {fileName: string, overwrite: boolean, progress: string}} */
const NO_FILE = { fileName: '', entries: [], errors: [], overwrite: false, progress: '' };

/** @param {PageProps} props */
export function ImportSecrets({ address: { query } }) {
  const [draft, update, discard] = useDraft('import-secrets', { ...NO_FILE, path: query.get('under') ?? '' });
  const [summary, setSummary] = useState({ under: '', title: '', details: '' });
  const action = useAction();
  const under = draft.path.trim().replace(/^\/|\/$/g, '');
  const nameOf = (/** @type {Entry} */ { key }) => (under ? `${under}/${key}` : key);
  const wanted = draft.entries.filter((entry) => entry.value.trim());
  const change = usePolicyChange(wanted.map((entry) => ({ op: 'declare', id: secretId(nameOf(entry)) })));
  const isNew = (/** @type {Entry} */ entry) => change.created.includes(secretId(nameOf(entry)));

  /** @param {UploadedFile} file */
  function choose({ name, bytes }) {
    const { entries, errors } = parseDotenv(bytes);
    if (entries.length > KEYS_MAX) errors.push(`The file has more than ${counted(KEYS_MAX, 'key')}. Split it into smaller files.`);
    update({ fileName: name, errors, entries: errors.length ? [] : entries });
  }

  async function importAll() {
    if (change.created.length) await change.apply();
    const kept = [];
    try {
      for (const [at, entry] of wanted.entries()) {
        update({ progress: `${nameOf(entry)} (${at + 1} of ${wanted.length})` });
        const write = draft.overwrite && !isNew(entry) ? writeValue : writeFirstValue;
        if (!(await write(nameOf(entry), entry.value))) kept.push(entry.key);
      }
    } finally {
      change.refresh();
    }
    const empty = draft.entries.length - wanted.length;
    const details = [kept.length && `Existing values were kept for ${kept.join(', ')}.`, empty && `Skipped ${counted(empty, 'empty value')}.`];
    setSummary({ under, title: `Imported ${counted(wanted.length - kept.length, 'secret')}`, details: details.filter(Boolean).join(' ') });
    discard();
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(importAll);
  }

  /** @param {Entry} entry */
  function outcome(entry) {
    if (!entry.value.trim()) return h(Tag, { tone: 'plain' }, 'Skip (empty)');
    if (!change.isReady) return '';
    if (isNew(entry)) return h(Tag, { tone: 'good' }, 'Create');
    return draft.overwrite ? h(Tag, { tone: 'warn' }, 'Overwrite') : h(Tag, { tone: 'plain' }, 'Exists: set only if empty');
  }

  const header = h(PageHeader, { title: 'Import .env file', description: 'Each key becomes a secret.', crumbs: [['Secrets', link('secrets')]] });
  if (summary.title) {
    const view = html`<a class="button main" ref=${focus} href=${link('secrets', '', { under: summary.under })}>View secrets</a>`;
    return html`${header}<section role="status">${h(EmptyState, { icon: 'check', title: summary.title, action: view }, summary.details)}</section>`;
  }
  const hint = 'With the path billing/prod, the key TOKEN becomes billing/prod/TOKEN.';
  return html`${header}
    <form onSubmit=${submit}>
      <section class="form-layout">
        <div class="form">
          ${h(PathField, { label: 'Path', hint, value: draft.path, onChange: (path) => update({ path }) })}
          <div class="buttons">${h(FileButton, { text: 'Choose file', onChange: choose })}${draft.fileName || soft('No file chosen')}</div>
          ${draft.errors.length > 0 &&
          html`<div class="callout bad" role="alert">
            ${draft.errors.slice(0, 10).map((error) => html`<p>${error}</p>`)}<p>Correct the file, and then choose it again.</p>
          </div>`}
          <label class="check">
            <input type="checkbox" checked=${draft.overwrite} onChange=${() => update({ overwrite: !draft.overwrite })} />Overwrite existing values
          </label>
        </div>
        ${h(ChangePreview, { change })}
      </section>
      ${draft.entries.length > 0 && h(Entries, { entries: draft.entries, nameOf, outcome })} ${h(Result, { of: action })}
      ${draft.progress && !action.isBusy &&
      html`<p class="callout warn">The secrets were created, but saving their values stopped at ${draft.progress}. Import again to continue.</p>`}
      <p class="buttons">
        ${h(Submit, { action, text: 'Import', isReady: change.isReady })}
        ${action.isBusy ? soft(`Saving ${draft.progress}…`) : html`<a class="button" href=${link('secrets')} onClick=${discard}>Cancel</a>`}
      </p>
    </form>`;
}

/** @param {HTMLElement | null} element */
const focus = (element) => element?.focus();

/** @param {{entries: Entry[], nameOf: (entry: Entry) => string, outcome: (entry: Entry) => import('../lib/ui.js').Children}} props */
function Entries({ entries, nameOf, outcome }) {
  const [isVisible, setVisible] = useState(false);
  const actions = html`<button type="button" class="small" onClick=${() => setVisible(!isVisible)}>${isVisible ? 'Hide' : 'Show'} values</button>`;
  /** @param {Entry} entry */
  const cells = (entry) => [
    nameOf(entry),
    html`${isVisible ? html`<pre>${entry.value}</pre>` : soft(counted([...entry.value].length, 'character'))}
      ${entry.warning && html`<p class="hint warn">Line ${entry.line}: ${entry.warning}</p>`}`,
    outcome(entry),
  ];
  return h(Card, { title: counted(entries.length, 'key'), actions }, table('Keys', ['Secret', 'Value', 'Action'], entries, cells));
}
