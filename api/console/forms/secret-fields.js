// The fields for the path and the value of a secret.

import { changes, get, part, useAction, useLoaded } from '../lib/api.js';
import { Field, formError, useDraft } from '../lib/form.js';
import { Icon, Result, counted } from '../lib/parts.js';
import { fetchVersion, replaceValue } from '../lib/secrets.js';
import { account, session } from '../lib/session.js';
import { h, html, useEffect, useRef, useState } from '../lib/ui.js';

const FILE_MIB_MAX = 16;

/** @type {SecretInput} */
export const NO_VALUE = { text: '', file: undefined };

/**
 * The draft of a new value. It keeps the version on which it is based, because the page follows other people's changes.
 * @param {string} name @param {number} version
 */
export function useValueDraft(name, version, text = '') {
  const [value, update, discard] = useDraft(`value ${name}`, { ...NO_VALUE, text, base: version });
  const [conflict, setConflict] = useState(/** @type {{base: number, current: number, isAccepted?: boolean} | undefined} */ (undefined));
  const open = conflict?.base === value.base ? conflict : undefined;
  /** @param {string | BufferSource} body */
  async function save(body) {
    if (await replaceValue(name, open?.isAccepted ? open.current : value.base, body)) return setConflict(undefined);
    const current = await fetchVersion(name);
    setConflict({ base: value.base, current });
    changes.values.value += 1;
    throw formError(`${name} changed to version ${current} while you were editing, so your value was not saved. Review that version before you overwrite it.`);
  }
  const overwrite = open && html`<label class="check callout warn">
    <input type="checkbox" checked=${Boolean(open.isAccepted)} onChange=${() => setConflict({ ...open, isAccepted: !open.isAccepted })} />Overwrite version ${open.current}
  </label>`;
  return { value, update: (/** @type {Partial<typeof value>} */ fields) => update({ base: value.base, ...fields }), discard, save, overwrite };
}

/** 192 bits in hexadecimal, which needs no escaping in a URL or a shell. */
const generate = () => Array.from(crypto.getRandomValues(new Uint8Array(24)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** @param {string} text @param {() => void} onClick */
const smallButton = (text, onClick) => html`<button type="button" class="small" onClick=${onClick}>${text}</button>`;

/** Returns the `view` to put into a form, `open`, which lets the user choose a file, and `read`. @param {(file: UploadedFile) => void} onChange */
export function useFileReader(onChange) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const action = useAction();
  /** @param {File} [file] */
  const read = (file) =>
    action.run(async () => {
      if (!file) return;
      if (file.size > FILE_MIB_MAX * 2 ** 20) throw formError(`${file.name} is larger than ${FILE_MIB_MAX} MiB. Choose a smaller file.`);
      onChange({ name: file.name, bytes: new Uint8Array(await file.arrayBuffer()) });
    });
  /** @param {FieldEvent} event */
  function chosen({ target }) {
    void read(target.files?.[0]);
    // Otherwise the same file could not be chosen again after it was corrected.
    target.value = '';
  }
  const view = html`<input ref=${input} type="file" hidden onChange=${chosen} />${action.error && h(Result, { of: action })}`;
  return { view, read, open: () => input.current?.click() };
}

/**
 * A masked text area, because a password input would drop the newlines of a pasted key.
 * @param {{label: string, value: SecretInput, mayBeEmpty?: boolean, onChange: (value: SecretInput) => void}} props
 */
export function ValueField({ label, value: { text, file }, mayBeEmpty, onChange }) {
  const reader = useFileReader((chosen) => onChange({ text, file: chosen }));
  const [isVisible, setVisible] = useState(false);
  useEffect(() => {
    if (!text) setVisible(false);
  }, [text]);
  const setText = (/** @type {string} */ typed) => onChange({ text: typed, file: undefined });
  const hasNewline = file ? file.bytes.at(-1) === 10 : text.endsWith('\n');
  const lines = text.trimEnd().split('\n').length;

  function removeNewline() {
    if (!file) return setText(text.replace(/[\r\n]+$/, ''));
    const end = file.bytes.findLastIndex((byte) => byte !== 10 && byte !== 13) + 1;
    onChange({ text, file: { ...file, bytes: file.bytes.slice(0, end) } });
  }
  /** A text area converts CRLF to LF. @param {ClipboardEvent & {target: HTMLTextAreaElement}} event */
  function onPaste(event) {
    const pasted = event.clipboardData?.getData('text/plain');
    if (!pasted?.includes('\r')) return;
    event.preventDefault();
    const { value, selectionStart, selectionEnd } = event.target;
    setText(value.slice(0, selectionStart) + pasted + value.slice(selectionEnd));
  }

  const content = file
    ? { value: `${file.name} (${counted(file.bytes.length, 'byte')})`, readOnly: true }
    : { value: text.replace(/\r\n?/g, '\n'), class: isVisible ? '' : 'masked', onPaste };
  return h(
    Field,
    { label, rows: 3, required: !mayBeEmpty, onChange: setText, ...content },
    html`<div class="buttons">
        ${smallButton('Generate', () => setText(generate()))}
        <button type="button" class="small" onClick=${reader.open}>${h(Icon, { name: 'upload' })}Upload file</button>${reader.view}
        ${file ? smallButton('Remove file', () => setText(text)) : smallButton(isVisible ? 'Mask' : 'Unmask', () => setVisible(!isVisible))}
        ${!file && text && html`<span class="hint">${counted([...text].length, 'character')}${lines > 1 && `, ${lines} lines`}</span>`}
      </div>
      <div aria-live="polite">
        ${hasNewline &&
        html`<p class="callout warn actions">The value ends with a newline, which will be stored. ${smallButton('Remove newline', removeNewline)}</p>`}
        ${!file && !hasNewline && text !== text.trim() && html`<p class="hint warn">The value begins or ends with whitespace.</p>`}
        ${!file && text.includes('\r') && html`<p class="hint">The value has CRLF line endings. Editing it converts them to LF.</p>`}
      </div>`,
  );
}

/**
 * Suggests the user's own folders and policies, unless any path is allowed.
 * @param {{label: string, hint: string, value: string, onChange: (value: string) => void, required?: boolean}} props
 */
export function PathField({ hint, ...props }) {
  const { data: policies = [] } = useLoaded('', async (signal) => {
    if (session.value?.sees.root_policy || !session.value?.sees.creates) return [];
    const options = { accept: 'application/x.secretsmgr.v2beta+json', query: { limit: 5 }, signal };
    const { branches } = /** @type {Branches} */ (await get(`/branches/${part(account.value)}`, options));
    return branches.map(({ branch, name }) => `${branch}/${name}/`.replace(/^\/+/, ''));
  });
  const folders = session.value?.sees.root_policy ? [] : (session.value?.folders ?? []).filter((one) => one.can_create);
  const paths = [...new Set([...folders.map(({ path }) => `${path}/`), ...policies])].slice(0, 5);
  return h(Field, { ...props, hint: paths.length ? `Start with a path that you can write to, such as ${paths.join(' or ')}` : hint });
}
