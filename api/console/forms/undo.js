// The dialogs that show a change and undo it.

import { changes, get, part, useAction, useLoaded } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { GainsAndLosses } from '../lib/dry-run.js';
import { FormDialog, formError } from '../lib/form.js';
import { Command, Tag, counted, plainId, shown, split, table, useFirst } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

const TONES = /** @type {const} */ ({ added: 'good', changed: 'warn', removed: 'bad' });
/** @type {Record<string, string>} */
const NOUNS = { value: 'version', 'api-key': 'API key', 'secret-id': 'secret ID', authenticator: 'authenticator setting' };
const SECRET_TONES = /** @type {const} */ ({ added: 'good', changed: 'warn', deleted: 'bad', moved: 'plain' });
const DONE = { added: 'Added', changed: 'Overwritten', deleted: 'Deleted', moved: 'Moved' };
const PLANNED = { added: 'Restore', changed: 'Restore earlier value', deleted: 'Delete', moved: 'Move back' };
const TRUNCATED = 'Only the first 1,000 items are listed.';

/** @param {number} index */
const path = (index) => `/undo/${part(account.value)}/${index}`;

/** @param {{index: number, close: () => void}} props */
export function ChangeDetails({ index, close }) {
  /** @type {import('../lib/api.js').Loaded<{rows: RowDifference[], secrets?: SecretChange[], count: number}>} */
  const found = useLoaded(path(index), (signal) => get(path(index), { query: { limit: 1000 }, signal }));
  return h(
    Dialog,
    { label: `Change ${index}`, close, isLarge: true },
    html`<h2>Change ${index}</h2>
      ${shown({ from: found, show: ({ rows, secrets, count }) => [h(Contents, { rows, secrets, labels: DONE }), count > rows.length && html`<p>${TRUNCATED}</p>`] })}
      <p class="buttons"><button type="button" onClick=${close}>Close</button></p>`,
  );
}

/** @param {{index: number, report: (message: string) => void, close: () => void}} props */
export function UndoChange({ index, report, close }) {
  /** @param {AbortSignal} [signal] @returns {Promise<UndoResult>} */
  const dryRun = (signal) => get(path(index), { method: 'POST', query: { dryRun: 'true' }, also: [409], signal });
  const preview = useLoaded(path(index), dryRun);
  async function submit() {
    if (JSON.stringify(await dryRun()) !== JSON.stringify(preview.data)) {
      preview.again();
      throw formError('The effect of the undo has changed. Review the updated preview, and then try again.');
    }
    await get(path(index), { method: 'POST' }).finally(() => {
      changes.policy.value += 1;
      changes.values.value += 1;
    });
    report(`Change ${index} was undone.`);
  }
  const isReady = Boolean(preview.data && !preview.data.conflicts && !preview.isBusy);
  return h(
    FormDialog,
    { title: `Undo change ${index}`, text: 'Undo change', action: useAction(), isReady, submit, close },
    shown({ from: preview, show: (result) => h(Preview, result) }),
    h(Command, { text: `conclave undo ${index}` }),
  );
}

/** @param {UndoResult} props */
function Preview({ conflicts, rows, secrets, skipped, skipped_hidden: hidden, restored, superseded, trashed, access, is_truncated: isTruncated }) {
  if (conflicts) {
    return html`<div class="callout bad" role="alert">
      <p>Later changes prevent this undo:</p>
      <ul class="list">${conflicts.map(({ message }) => html`<li>${message}</li>`)}</ul>
    </div>`;
  }
  return html`<p>${skipped.length + hidden ? 'A part of the' : 'The whole'} change is reverted, with the following result.</p>
    ${h(Contents, { rows, secrets, labels: PLANNED })} ${h(Items, { title: 'Restored', items: restored })} ${h(Items, { title: 'Moved to the trash', items: trashed })}
    ${skipped.length + hidden > 0 && h(Skipped, { skipped, hidden })}
    ${h(Items, { title: 'Not restored (replaced or exposed)', items: superseded })} ${isTruncated && html`<p>${TRUNCATED}</p>`}
    <h3>Access changes</h3>
    ${h(GainsAndLosses, { access })}`;
}

/** @param {{skipped: UndoResult['skipped'], hidden: number}} props */
function Skipped({ skipped, hidden }) {
  const { some, more } = useFirst(skipped, 'rows', 8);
  /** @param {UndoResult['skipped'][number]} row */
  const cells = ({ kind, id, role, name, message }) => [plainId(id), [kind, role && plainId(role), name].filter(Boolean).join(': '), message];
  return html`<h3>Not reverted</h3>
    ${some.length > 0 && table('Rows that are not reverted', ['Resource', 'Details', 'Reason'], some, cells)}${more}
    ${hidden > 0 && html`<p>${counted(hidden, 'row')} in other branches or accounts.</p>`}`;
}

/** @param {{title: string, items: TrashItem[]}} props */
function Items({ title, items }) {
  const { some, more } = useFirst(items, 'items', 8);
  /** @param {TrashItem} item */
  const line = ({ kind, id, count }) => html`<li>${counted(count, NOUNS[kind] ?? kind.replaceAll('-', ' '))}${id && ` of ${plainId(id)}`}</li>`;
  return items.length ? html`<h3>${title}</h3><ul class="list">${some.map(line)}</ul>${more}` : null;
}

/** The secrets of an import, copy, move or deletion, and the other rows. @param {{rows: RowDifference[], secrets?: SecretChange[], labels: typeof DONE}} props */
function Contents({ rows, secrets = [], labels }) {
  const { some, more } = useFirst(secrets, 'secrets', 20);
  if (!secrets.length) return h(Rows, { rows });
  /** @param {SecretChange} secret */
  function cells({ id, action, from, previous_version: previous, version }) {
    const versions = action === 'changed' && previous && version && `Version ${previous} → ${version}`;
    return [html`<span class="id">${split(id)[1]}</span>`, h(Tag, { tone: SECRET_TONES[action] }, labels[action]), from ? `From ${split(from)[1]}` : versions];
  }
  const others = rows.filter(({ kind }) => kind !== 'resource');
  return html`${table('Secrets', ['Secret', 'Change', 'Details'], some, cells)}${more}${others.length > 0 && h(Rows, { rows: others })}`;
}

/** @param {RowAttributes} side */
const attribute = (side) => (side.owner ? `owned by ${plainId(side.owner)}` : (side.value ?? side.restricted_to?.join(', ') ?? (side.admin_option && 'admin')));

/** @param {{rows: RowDifference[]}} props */
function Rows({ rows }) {
  const { some, more } = useFirst(rows, 'rows', 8);
  /** @param {RowDifference} row */
  function cells({ change, kind, id, role, name, before, after }) {
    const values = [before, after].flatMap((side) => (side ? [attribute(side)] : []));
    const value = values.some(Boolean) && values.map((one) => one || 'none').join(' → ');
    return [plainId(id), h(Tag, { tone: TONES[change] }, `${kind} ${change}`), [role && plainId(role), name, value].filter(Boolean).join(': ')];
  }
  return rows.length ? html`${table('Rows', ['Resource', 'Change', 'Details'], some, cells)}${more}` : html`<p>Only secret values are affected.</p>`;
}
