// Shows, compares, restores and updates the value of a secret.

import { go, link } from '../lib/address.js';
import { changes, useAction } from '../lib/api.js';
import { Diff } from '../lib/diff.js';
import { Field, FormDialog, Submit, download, formError } from '../lib/form.js';
import { Command, Icon, Result, Time, local, quoted, soft, table } from '../lib/parts.js';
import { useRevealed } from '../lib/revealed.js';
import { fetchVersion, readText, readValue, replaceValue, valueBody } from '../lib/secrets.js';
import { h, html, useRef, useState } from '../lib/ui.js';
import { ValueField, useValueDraft } from './secret-fields.js';

/** @param {SecretVersion} version */
const stateOf = ({ destroyed, deleted }) => (destroyed ? ' (destroyed)' : deleted ? ' (deleted)' : '');

/**
 * @param {{name: string, version: number, versions: SecretVersion[], refresh: () => void, restore?: () => void}} props
 *   version 0 is whichever is current
 */
export function Value({ name, version, versions, refresh, restore }) {
  /** @type {ReturnType<typeof useRevealed<string>>} */
  const [values, update] = useRevealed(version);
  const setValues = (/** @type {string[]} */ texts) => update(() => texts);
  const action = useAction();
  const newest = versions[versions.length - 1].version;
  const chosen = version || newest;
  const earlier = versions.findLast((one) => one.version < chosen && !one.destroyed && !one.deleted)?.version;

  /** @param {number[]} wanted @param {(texts: string[]) => Promise<string> | void} use */
  const fetchValues = (wanted, use) =>
    action.run(async () => {
      const texts = [];
      for (const one of wanted) {
        const text = await readText(name, one);
        if (typeof text === 'number') return `The value is binary (${text} bytes). Download it instead.`;
        texts.push(text);
      }
      // There may be a newer version than the page knows of.
      if (wanted.includes(0)) refresh();
      return use(texts);
    });
  /** @param {string[]} texts */
  const copy = ([text]) =>
    navigator.clipboard.writeText(text).then(
      () => 'Copied. The clipboard is not cleared automatically.',
      () => 'The browser denied access to the clipboard. Show the value and copy it manually.',
    );
  const saveFile = () => action.run(async () => download(name.slice(name.lastIndexOf('/') + 1), await readValue(name, version)));
  const toggle = () => (values.length ? setValues([]) : fetchValues([version], setValues));

  // The prefix keeps the order: an object would sort numeric keys.
  const options = Object.fromEntries(
    versions.toReversed().map((one) => [`v${one.version}`, `Version ${one.version}${one.version === newest ? ' (current)' : ''}${stateOf(one)}, ${local(one.created_at ?? '')}`]),
  );
  options[`v${chosen}`] ??= `Version ${chosen}`;
  const choose = (/** @type {string} */ key) => go(link('secret', name, { version: key === `v${newest}` ? undefined : key.slice(1) }));

  return html`<div class="form">
      ${h(Field, { label: 'Version', options, value: `v${chosen}`, onChange: choose })}
      ${values.length === 2
        ? h(Diff, { label: 'Differences', before: values[0], after: values[1] })
        : html`<pre class="text" tabindex="0" role="region" aria-label="Value">${values[0] ?? soft('hidden')}</pre>`}
    </div>
    <div class="buttons">
      <button type="button" onClick=${toggle}>${h(Icon, { name: 'eye' })}${values.length ? 'Hide' : 'Show'}</button>
      <button type="button" onClick=${() => fetchValues([version], copy)}>${h(Icon, { name: 'copy' })}Copy</button>
      <button type="button" onClick=${saveFile}>${h(Icon, { name: 'download' })}Download</button>
      ${earlier && html`<button type="button" onClick=${() => fetchValues([earlier, chosen], setValues)}>Compare with version ${earlier}</button>`}
      ${restore && chosen < newest && html`<button type="button" class="main" onClick=${restore}>Restore version ${chosen}</button>`}
    </div>
    <p class="hint">
      Every view is logged. The value is hidden again after 30 seconds.
      ${restore && earlier && chosen === newest && ' To restore an older version, select it above.'}
    </p>
    ${h(Result, { of: action })} ${h(Command, { text: `conclave secret get ${quoted(name)}${version ? ` --version ${version}` : ''}` })}`;
}

/** For those who cannot read the values. @param {{versions: SecretVersion[]}} props */
export function Versions({ versions }) {
  /** @param {SecretVersion} one */
  const cells = (one) => [`Version ${one.version}${one === versions.at(-1) ? ' (current)' : ''}${stateOf(one)}`, one.created_at && h(Time, { at: one.created_at })];
  return table('Versions', ['Version', 'Created'], versions.toReversed(), cells);
}

/** @param {{name: string, version: number, newest: number, saved: (message: string) => void, close: () => void}} props */
export function RestoreVersion({ name, version, newest, saved, close }) {
  const [base] = useState(newest);
  async function submit() {
    if (!(await replaceValue(name, base, await readValue(name, version)))) {
      changes.values.value += 1;
      throw formError(`${name} has changed since version ${base}, so nothing was restored. Close this dialog and review the current version.`);
    }
    saved(`Restored the value of version ${version}.`);
  }
  return h(
    FormDialog,
    { title: `Restore version ${version}`, text: 'Restore', action: useAction(), submit, close },
    html`<p>The value of version ${version} is saved as a new version. Applications receive it the next time they read the secret.</p>`,
  );
}

/** @param {{name: string, newest: number, saved: () => void, isResultHidden: boolean}} props */
export function NewValue({ name, newest, saved, isResultHidden }) {
  // The user can type again before the page has loaded the version that this form wrote.
  const [written, setWritten] = useState(0);
  const { value, update, discard, save, overwrite } = useValueDraft(name, Math.max(newest, written));
  const latest = useRef(value);
  latest.current = value;
  const action = useAction();
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      await save(valueBody(value));
      const base = await fetchVersion(name).catch(() => value.base);
      setWritten(base);
      // Keeps what was typed during the request.
      if (latest.current.text === value.text && latest.current.file === value.file) discard();
      else if (latest.current.text || latest.current.file) update({ base });
      saved();
      return 'Value saved.';
    });
  }
  return html`<form onSubmit=${submit}>
      ${h(ValueField, { label: 'New value (whitespace is kept)', value, onChange: (input) => (input.text || input.file ? update(input) : discard()) })}
      ${overwrite}${h(Submit, { action, text: 'Save' })}
    </form>
    ${h(Result, { of: isResultHidden ? { ...action, said: '' } : action })} ${h(Command, { text: `conclave secret set ${quoted(name)} -f FILE` })}`;
}
