// Previews and applies an import or a copy. The server parses the input and decides what happens to each key.

import { get, useLoaded } from '../lib/api.js';
import { changeFolder, folderRoute, requireWriteAccess } from '../lib/folders.js';
import { formError, useDebounced } from '../lib/form.js';
import { Tag, Trouble, Waiting, counted, useFirst } from '../lib/parts.js';
import { h, html, useMemo, useState } from '../lib/ui.js';

/** @typedef {ReturnType<typeof useFolderChange>} PendingChange */

/** @type {Record<string, ['good' | 'warn' | 'plain', string]>} */
const LABELS = { added: ['good', 'Add'], changed: ['warn', 'Overwrite'], unchanged: ['plain', 'Unchanged'], conflict: ['plain', 'Keep existing'] };

/** @param {FolderChangeResult} [result] */
const conflicts = (result) => result?.keys.filter(({ action }) => action === 'conflict').map(({ name }) => name) ?? [];

/** @param {string} path @param {string} body @param {AbortSignal} [signal] @returns {Promise<FolderChangeResult>} */
const dryRun = (path, body, signal) =>
  get(folderRoute('folders', path), { method: 'POST', query: { dryRun: 'true' }, body, headers: { 'Content-Type': 'application/json' }, signal });

/** Keeps a dry run up to date. @param {string} path @param {FolderChange} [change] absent while the form is incomplete */
export function useFolderChange(path, change) {
  const wanted = useMemo(() => (path && change ? JSON.stringify([path, JSON.stringify(change)]) : ''), [path, change]);
  const settled = useDebounced(wanted);
  const preview = useLoaded(settled, async (signal) => {
    if (!settled) return { request: '' };
    const [target, body] = JSON.parse(settled);
    await requireWriteAccess(target, signal);
    return { request: settled, result: await dryRun(target, body, signal) };
  });
  const [overwrite, setOverwrite] = useState(false);
  const isCurrent = wanted !== '' && settled === wanted && !preview.isBusy;
  const result = isCurrent && !preview.error && preview.data?.request === wanted ? preview.data.result : undefined;

  async function apply() {
    const known = conflicts(result);
    if (overwrite && known.length && conflicts(await dryRun(path, JSON.stringify(change))).some((name) => !known.includes(name))) {
      preview.again();
      throw formError('More values would be overwritten than the preview showed. Review the updated preview, and then try again.');
    }
    const choice = known.length ? { overwrite, skip_existing: !overwrite } : {};
    const applied = await changeFolder(path, { ...change, ...choice }).catch((error) => {
      preview.again();
      throw error;
    });
    // The server skips keys without comparing them, but the preview has.
    for (const key of applied.keys) if (key.action === 'skipped' && !known.includes(key.name)) key.action = 'unchanged';
    return applied;
  }
  return { isEmpty: !wanted, result, error: isCurrent ? preview.error : undefined, refresh: preview.again, overwrite, setOverwrite, apply };
}

/** @param {{change: PendingChange, hint: string}} props `hint`: what to do while the form is incomplete */
export function KeysPreview({ change, hint }) {
  const { isEmpty, result, error, refresh } = change;
  const content = () => {
    if (isEmpty) return html`<p class="soft">${hint}</p>`;
    if (error) return error.status === 422 ? html`<p class="callout bad lines" role="alert">${error.message}</p>` : h(Trouble, { error, again: refresh });
    return result ? h(Keys, { ...change, result }) : h(Waiting, { rows: 3 });
  };
  return html`<div class="preview" role="group" aria-label="Preview" aria-busy=${isEmpty || result || error ? 'false' : 'true'}>
    <h2>Preview</h2>
    ${content()}
  </div>`;
}

/** @param {PendingChange & {result: FolderChangeResult}} props */
function Keys({ result, overwrite, setOverwrite }) {
  // What needs a decision comes first, so that it is never behind "Show more".
  const rank = (/** @type {KeyChange} */ key) => (key.action === 'conflict' ? 0 : key.warning ? 1 : key.action === 'unchanged' ? 3 : 2);
  const { some, more } = useFirst(result.keys.toSorted((a, b) => rank(a) - rank(b)), 'keys', 12);
  const conflictCount = conflicts(result).length;
  const added = result.keys.filter(({ action }) => action === 'added').length;
  /** @param {KeyChange} key */
  function item({ name, action, line, warning }) {
    const [tone, text] = LABELS[overwrite && action === 'conflict' ? 'changed' : action] ?? ['plain', action];
    return html`<li key=${name}>
      <code>${name}</code>${h(Tag, { tone }, text)}${warning && html`<p class="hint warn">${line && `Line ${line}: `}${warning}</p>`}
    </li>`;
  }
  return html`<p class="soft" role="status">${counted(result.keys.length, 'key')}, of which ${added} ${added === 1 ? 'is' : 'are'} new.</p>
    ${result.warnings?.map((warning) => html`<p class="callout warn">${warning}</p>`)}
    ${conflictCount > 0 &&
    html`<label class="check callout warn">
      <input type="checkbox" checked=${overwrite} onChange=${() => setOverwrite(!overwrite)} />Overwrite ${counted(conflictCount, 'existing value')}
    </label>`}
    <ul class="key-changes" aria-label="Keys">${some.map(item)}</ul>
    ${more}`;
}
