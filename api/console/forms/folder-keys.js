// The keys of a folder, with masked values that can be shown, copied and edited in place.

import { link } from '../lib/address.js';
import { changes, useAction, useLoaded } from '../lib/api.js';
import { getFolder, join, notice } from '../lib/folders.js';
import { Submit, formError, useDebounced } from '../lib/form.js';
import { CopyButton, EmptyState, Icon, Result, Tag, Time, Trouble, counted, soft } from '../lib/parts.js';
import { useValues } from '../lib/revealed.js';
import { fetchVersion, readText, valueBody } from '../lib/secrets.js';
import { addsSecrets, stage } from '../lib/session.js';
import { h, html, useLayoutEffect, useRef, useState } from '../lib/ui.js';
import { CopySecrets, DeleteSecrets } from './folder-dialogs.js';
import { Move } from './move.js';
import { ValueField, useValueDraft } from './secret-fields.js';

/** @param {FolderKey} key */
const isReadable = (key) => key.can_read && Boolean(key.version) && !key.is_dynamic;

/** @param {{path: string, folder: Folder, siblings: string[]}} props */
export function FolderKeys({ path, folder, siblings }) {
  const [filter, setFilter] = useState('');
  const [checked, setChecked] = useState(new Set(/** @type {string[]} */ ([])));
  const [dialog, setDialog] = useState('');
  const [renamed, rename] = useState('');
  const search = useDebounced(filter.trim());
  const found = useLoaded(search, async (signal) => (search ? getFolder(path, { query: { search }, signal }) : undefined), ['policy', 'values']);
  // Until the server has searched, "Select all" must not select keys that the filter excludes.
  const keys = ((search && found.data) || folder).keys.filter(({ name }) => name.toLowerCase().includes(filter.trim().toLowerCase()));
  const values = useValues(JSON.stringify(keys.map(({ name, version }) => [name, version])));
  const canCopy = (/** @type {FolderKey} */ key) => addsSecrets() && isReadable(key);
  const canDelete = (/** @type {FolderKey} */ key) => (key.policy ? folder.can_share : key.can_update);
  const canRename = (/** @type {FolderKey} */ key) => addsSecrets() && key.can_read && key.can_update && !key.is_dynamic && canDelete(key);
  const selectable = new Set(keys.filter((key) => canCopy(key) || canDelete(key)));
  const selected = [...selectable].filter(({ name }) => checked.has(name));
  const readable = keys.filter(isReadable).map(({ name }) => join(path, name));
  const isAll = selected.length === selectable.size;
  const select = (/** @type {FolderKey[]} */ wanted) => setChecked(new Set(wanted.map(({ name }) => name)));
  const props = { path, done: () => select([]), close: () => setDialog('') };

  /** @param {FolderKey} key */
  const checkbox = (key) => html`<input type="checkbox" aria-label="Select ${key.name}" checked=${checked.has(key.name)}
    onChange=${() => select(checked.has(key.name) ? selected.filter((other) => other !== key) : [...selected, key])} />`;
  const selectAll = html`<input type="checkbox" aria-label="Select all" checked=${isAll} indeterminate=${selected.length > 0 && !isAll}
    onChange=${() => select(isAll ? [] : [...selectable])} />`;
  const blocker = selected.find((key) => !canDelete(key));
  const selection = html`<strong>${selected.length} selected</strong>
    ${selected.every(canCopy) && html`<button type="button" class="small" onClick=${() => setDialog('copy')}>${h(Icon, { name: 'copy' })}Copy to folder</button>`}
    ${blocker
      ? blocker.can_update && soft(`${blocker.name} can be deleted only in its policy.`)
      : html`<button type="button" class="small danger" onClick=${() => setDialog('delete')}>${h(Icon, { name: 'trash' })}Delete</button>`}`;
  return html`<div class="toolbar">
      <input type="search" aria-label="Filter keys" placeholder="Filter keys" value=${filter} onInput=${(/** @type {FieldEvent} */ event) => setFilter(event.target.value)} />
      <div class="actions">${selected.length ? selection : soft(`${keys.length < folder.count ? `${keys.length} of ` : ''}${counted(folder.count, 'secret')}`)}</div>
      ${readable.length > 0 &&
      html`<button type="button" onClick=${() => values.toggle(readable)}>
        ${h(Icon, { name: values.isShown(readable) ? 'hide' : 'eye' })}${values.isShown(readable) ? 'Hide' : 'Show'} values
      </button>`}
    </div>
    ${found.error && h(Trouble, { error: found.error, again: found.again })}
    ${values.error && h(Trouble, { error: values.error })}
    ${keys.length
      ? html`<div class="wide keys" role="region" aria-label="Keys"><table>
          <thead><tr>
            <th scope="col"><div>${selectable.size > 0 && selectAll}Key</div></th><th scope="col">Value</th><th scope="col">Updated</th>
            <th scope="col"><span class="unseen">Actions</span></th>
          </tr></thead>
          <tbody>
            ${keys.map((key) => h(Row, { key: key.name, path, of: key, values, rename: canRename(key) ? rename : undefined }, selectable.has(key) ? checkbox(key) : selectable.size > 0 && html`<i></i>`))}
          </tbody>
        </table></div>`
      : search === filter.trim() && !found.isBusy && !found.error && h(EmptyState, { icon: 'search', title: 'No matching keys.' })}
    ${search && (found.data?.count ?? 0) > keys.length && html`<p class="hint">Not all matches are listed. Enter more of the name.</p>`}
    ${readable.length > 0 && html`<p class="hint">Every view of a value is logged. Values are hidden again after 30 seconds.</p>`}
    ${dialog === 'copy' && h(CopySecrets, { ...props, siblings, names: selected.map(({ name }) => name) })}
    ${dialog === 'delete' && h(DeleteSecrets, { ...props, keys: selected })}
    ${renamed && h(Move, { from: renamed, close: () => rename('') })}`;
}

/** @param {{path: string, of: FolderKey, values: ReturnType<typeof useValues>, rename?: (name: string) => void, children?: import('../lib/ui.js').Children}} props */
function Row({ path, of: key, values, rename, children }) {
  const name = join(path, key.name);
  const [editing, setEditing] = useState(/** @type {{version: number, current?: string} | undefined} */ (undefined));
  const action = useAction();
  const editButton = useRef(/** @type {HTMLElement | null} */ (null));
  // What the user has typed outlives the session, but the stored value must not.
  useLayoutEffect(() => {
    if (stage.value !== 'in') setEditing((open) => open && { version: open.version });
  }, [stage.value]);
  async function text() {
    const value = await readText(name, 0);
    if (typeof value === 'number') throw formError('The value is binary.');
    return value;
  }
  const edit = () =>
    action.run(async () => {
      const version = await fetchVersion(name);
      const current = isReadable(key) ? await readText(name, version) : undefined;
      setEditing({ version, current: typeof current === 'string' ? current : undefined });
    });
  function close() {
    setEditing(undefined);
    editButton.current?.focus();
  }
  function value() {
    if (key.is_dynamic) return h(Tag, { tone: 'plain' }, 'Dynamic');
    if (!key.version) return h(Tag, { tone: 'warn' }, 'No value');
    return key.can_read ? (values.view(name) ?? html`<span class="mask" role="img" aria-label="Hidden">••••••••••••</span>`) : soft('No read access');
  }
  return html`<tr>
    <th scope="row"><div>${children}<a href=${link('secret', name)}>${key.name}</a></div></th>
    <td>${editing ? html`${values.view(name)}${h(Editor, { path, of: key, ...editing, close })}` : value()}${action.error && h(Trouble, { error: action.error })}</td>
    <td class="soft">${key.updated_at && html`v${key.version} · ${h(Time, { at: key.updated_at, isRelative: true })}`}</td>
    <td><div>
      ${isReadable(key) && [values.button([name], key.name), h(CopyButton, { text, label: key.name })]}
      ${key.can_update && !key.is_dynamic &&
      html`<button ref=${editButton} type="button" class="quiet" aria-label="Edit ${key.name}" title="Edit ${key.name}" onClick=${editing ? close : edit}>
        ${h(Icon, { name: 'edit' })}
      </button>`}
      ${rename &&
      html`<button type="button" class="quiet" aria-label="Rename ${key.name}" title="Rename or move ${key.name}" onClick=${() => rename(name)}>
        ${h(Icon, { name: 'move' })}
      </button>`}
    </div></td>
  </tr>`;
}

/** @param {{path: string, of: FolderKey, version: number, current?: string, close: () => void}} props */
function Editor({ path, of: key, version, current, close }) {
  const name = join(path, key.name);
  const { value, update, discard, save, overwrite } = useValueDraft(name, version, current);
  const action = useAction();
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => {
    const area = form.current?.querySelector('textarea');
    area?.focus();
    area?.select();
  }, []);
  function finish() {
    discard();
    close();
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      if (!value.file && value.text === current && !overwrite) return finish();
      await save(value.file ? valueBody(value) : value.text);
      changes.values.value += 1;
      notice.value = { path, text: `Saved ${key.name}.` };
      return finish();
    });
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.key === 'Escape') finish();
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) form.current?.requestSubmit();
  }
  return html`<form ref=${form} onSubmit=${submit} onKeyDown=${onKeyDown}>
    ${h(ValueField, { label: `Value of ${key.name}`, mayBeEmpty: current !== undefined, value, onChange: update })}
    ${action.error && h(Result, { of: action })}${overwrite}
    <div class="actions">${h(Submit, { action, text: 'Save' })}<button type="button" onClick=${finish}>Cancel</button></div>
  </form>`;
}
