// The dialogs that add, copy, delete and download the secrets of a folder.

import { go, link } from '../lib/address.js';
import { changes, get, part, useAction, useLoaded } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { changeFolder, cleanPath, folderRoute, isFolderPath, join, notice, storeValue, summarize } from '../lib/folders.js';
import { Field, FormDialog, download, formError, useDraft } from '../lib/form.js';
import { Command, Icon, Result, counted, quoted, shown, split, useFirst } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { secretId } from '../lib/secrets.js';
import { account } from '../lib/session.js';
import { h, html, useMemo, useState } from '../lib/ui.js';
import { KeysPreview, useFolderChange } from './folder-change.js';
import { NO_VALUE, ValueField } from './secret-fields.js';

/** @typedef {{path: string, close: () => void}} DialogProps */

/** The server's limit for one change. */
const KEYS_MAX = 1000;

/** @param {DialogProps} props */
export function AddSecret({ path, close }) {
  const [{ key, value }, update, discard] = useDraft(`add to ${path}`, { key: '', value: NO_VALUE });
  async function submit() {
    const name = key.trim();
    if (!isFolderPath(name)) throw formError(`"${name}" is not a valid key. Remove its empty, "." and ".." segments.`);
    const { keys, warnings } = await storeValue(join(path, name), value.file?.bytes ?? value.text).catch((error) => {
      throw error.status === 409 ? formError(`${name} already exists, and was not changed. Edit it in the list, or choose another key.`) : error;
    });
    discard();
    notice.value = { path, text: keys[0]?.action === 'unchanged' ? `${name} already has this value.` : `Added ${name}.`, warnings };
  }
  return h(
    FormDialog,
    { title: `Add a secret to ${path}/`, text: 'Add', action: useAction(), submit, close },
    h(Field, { label: 'Key', required: true, placeholder: 'DATABASE_URL', value: key, onChange: (typed) => update({ key: typed }) }),
    h(ValueField, { label: 'Value', mayBeEmpty: true, value, onChange: (input) => update({ value: input }) }),
  );
}

/** A folder is only a path, so there is nothing to save. @param {DialogProps} props */
export function NewFolder({ path, close }) {
  const [name, setName] = useState('');
  async function submit() {
    if (!isFolderPath(cleanPath(name))) throw formError(`"${name}" is not a valid folder. Remove its empty, "." and ".." segments.`);
    go(link('folder', join(path, cleanPath(name))));
  }
  const hint = 'The folder is listed once it contains a secret. You can share it before that.';
  return h(
    FormDialog,
    { title: path ? `New folder in ${path}/` : 'New folder', text: 'Open folder', action: useAction(), submit, close },
    h(Field, { label: 'Name', hint, required: true, placeholder: path ? 'staging' : 'shop/dev', value: name, onChange: setName }),
  );
}

/** @param {DialogProps & {names: string[], siblings: string[], done: () => void}} props */
export function CopySecrets({ path, names, siblings, done, close }) {
  const [typed, setTyped] = useState('');
  const target = cleanPath(typed);
  const change = useFolderChange(target, useMemo(() => ({ copy: Object.fromEntries(names.map((name) => [name, join(path, name)])) }), []));
  async function submit() {
    const result = await change.apply();
    notice.value = { path, text: summarize('Copied', result, ` to ${target}/`), warnings: result.warnings, index: result.index };
    done();
  }
  const suggestions = siblings.filter((other) => other !== path && (other.startsWith(target) || siblings.includes(target))).slice(0, 6).map((other) => html`<li key=${other}>
    <button type="button" class="small" aria-pressed=${other === target ? 'true' : 'false'} onClick=${() => setTyped(other)}>${other}/</button>
  </li>`);
  return h(
    FormDialog,
    { title: `Copy ${counted(names.length, 'secret')}`, text: 'Copy', action: useAction(), isReady: Boolean(change.result), submit, close },
    h(Field, { label: 'Destination folder', required: true, value: typed, onChange: setTyped }, html`<ul class="suggestions" aria-label="Suggestions">${suggestions}</ul>`),
    h(KeysPreview, { change, hint: 'Choose a folder to see what would change.' }),
  );
}

/** Deletes only the secrets that it has listed. @param {DialogProps} props */
export function DeleteFolder({ path, close }) {
  const found = useLoaded(path, async (signal) => {
    /** @param {number} offset @returns {Promise<Resource[]>} */
    const list = (offset) => get(`/resources/${part(account.value)}/variable`, { query: { under: path, offset, limit: KEYS_MAX }, signal });
    const secrets = await list(0);
    if (secrets.length === KEYS_MAX && (await list(KEYS_MAX)).length) throw formError(`${path}/ contains more than 1,000 secrets. Delete its subfolders or selected keys first.`);
    const inside = secrets.filter(({ id }) => split(id)[1].startsWith(`${path}/`));
    if (!inside.length) throw formError(`${path}/ contains no secrets.`);
    return inside.map(({ id, policy }) => ({ name: split(id)[1].slice(path.length + 1), policy }));
  });
  if (found.data) return h(DeleteSecrets, { path, keys: found.data, isFolder: true, close });
  const cancel = html`<p class="buttons"><button type="button" onClick=${close}>Cancel</button></p>`;
  return h(Dialog, { label: `Delete ${path}/`, close }, html`<h2>Delete ${path}/</h2>`, shown({ from: found, rows: 2, show: () => null }), cancel);
}

/**
 * Only a policy load can delete a secret that a policy declares.
 * @param {DialogProps & {keys: {name: string, policy?: string | null}[], isFolder?: boolean, done?: () => void}} props
 */
export function DeleteSecrets({ path, keys: selected, isFolder, done, close }) {
  const [keys] = useState(selected);
  const [typed, setTyped] = useState('');
  const names = keys.map(({ name }) => name);
  const needsLoad = keys.some((key) => key.policy);
  const change = usePolicyChange(needsLoad ? names.map((name) => ({ op: 'delete', id: secretId(join(path, name)) })) : []);
  const { some, more } = useFirst(names, 'keys', 12);
  async function submit() {
    const text = `Deleted ${counted(names.length, 'secret')}.`;
    if (needsLoad) {
      const loads = await change.apply();
      changes.values.value += 1;
      notice.value = { path, text, index: loads.length === 1 ? loads[0].undoIndex : 0, warnings: loads.flatMap((load) => load.warnings ?? []) };
    } else {
      const { index, warnings } = await changeFolder(path, { delete: names });
      notice.value = { path, text, index, warnings };
    }
    done?.();
  }
  const isReady = (!needsLoad || change.isReady) && (!isFolder || cleanPath(typed) === cleanPath(path));
  return h(
    FormDialog,
    { title: `Delete ${counted(names.length, 'secret')}`, text: 'Delete', isDanger: true, action: useAction(), isReady, submit, close },
    html`<p>This deletes all versions. Unless undo is disabled, you can restore them from Recently deleted for a limited time.</p>`,
    isFolder && h(Field, { label: `Type ${path} to confirm`, hint: 'Subfolders are included. Permits on the folder remain.', required: true, value: typed, onChange: setTyped }),
    needsLoad ? h(ChangePreview, { change }) : html`<div><ul class="key-changes">${some.map((name) => html`<li><code>${name}</code></li>`)}</ul>${more}</div>`,
  );
}

/** @param {DialogProps} props */
export function DownloadFolder({ path, close }) {
  const action = useAction();
  /** @param {string} format @param {string} extension */
  const save = (format, extension) =>
    action.run(async () => {
      /** @type {FolderExport} */
      const { content, count, warnings } = await get(folderRoute('folder-exports', path), { query: { format } });
      const file = `${path.replaceAll('/', '-')}.${extension}`;
      download(file, content);
      notice.value = { path, text: `Downloaded ${counted(count, 'secret')} as ${file}.`, warnings };
      close();
    });
  /** @param {string} format @param {string} extension @param {string} text */
  const choice = (format, extension, text) => html`<button type="button" onClick=${() => save(format, extension)}>${h(Icon, { name: 'download' })}${text}</button>`;
  return h(
    Dialog,
    { label: `Download ${path}/`, close },
    html`<h2>Download ${path}/</h2>
      <p>The file contains the values of this folder in plain text. Only JSON includes its subfolders. The download is logged.</p>
      <p class="buttons">
        ${choice('dotenv', 'env', '.env file')}${choice('json', 'json', 'JSON file')}${choice('docker', 'list', 'Docker env file')}${choice('shell', 'sh', 'Shell script')}
        <button type="button" onClick=${close}>Cancel</button>
      </p>
      ${h(Result, { of: action })} ${h(Command, { text: `conclave secret export ${quoted(`${path}/`)}` })}`,
  );
}
