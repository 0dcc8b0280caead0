// The timeline of changes to secrets and policies, and the recently deleted secrets.

import { Notice } from '../forms/notice.js';
import { ChangeDetails, UndoChange } from '../forms/undo.js';
import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { notice } from '../lib/folders.js';
import { Command, EmptyState, IdLink, PageHeader, Time, counted, shown, soft, split, table } from '../lib/parts.js';
import { ChangeSummary } from '../lib/records.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

/** @typedef {{next: string | number | null, undo_days: number}} Paged */

/** @param {PageProps} props */
export function History({ address }) {
  const before = address.query.get('before') ?? '';
  /** @type {import('../lib/api.js').Loaded<Paged & {entries: UndoEntry[]}>} */
  const found = useLoaded(before, (signal) => get(`/undo/${part(account.value)}`, { query: { all: 'true', before, limit: 50 }, signal }), ['policy', 'values']);
  const [opened, open] = useState(0);
  const undo = useUndo();
  /** @param {UndoEntry} entry */
  const cells = (entry) => [
    html`<button type="button" class="small" onClick=${() => open(entry.index)}>Change ${entry.index}</button>`,
    h(ChangeSummary, entry),
    h(Time, { at: entry.at, isRelative: true }),
    actor(entry),
    entry.can_undo ? undo.button(entry.index, 'Undo', `change ${entry.index}`) : soft(entry.undone_by ? `Undone by change ${entry.undone_by}` : 'Not available'),
  ];
  /** @param {NonNullable<typeof found.data>} page */
  const show = ({ entries, next }) => [
    entries.length
      ? table('Changes', ['Change', 'Description', 'Time', 'Actor', 'Undo'], entries, cells, (entry) => entry.index)
      : h(EmptyState, { icon: 'clock', title: 'No changes found.' }, 'This page lists the changes to the secrets and policies that you can update.'),
    next && html`<p class="pages"><a href=${link('history', '', { before: next })}>Older changes</a></p>`,
  ];
  const description = retention(found.data, 'You can undo a change');
  return html`${h(PageHeader, { title: 'History', description }, html`<a class="button" href=${link('deleted')}>Recently deleted</a>`)} ${undo.view}
    <section>${shown({ from: found, rows: 10, show })}</section>
    ${opened > 0 && h(ChangeDetails, { index: opened, close: () => open(0) })} ${h(Command, { text: 'conclave undo' })}`;
}

/** @param {PageProps} props */
export function Deleted({ address }) {
  const cursor = address.query.get('cursor') ?? '';
  /** @type {import('../lib/api.js').Loaded<Paged & {secrets: DeletedSecret[]}>} */
  const found = useLoaded(cursor, (signal) => get(`/trash/${part(account.value)}`, { query: { cursor }, signal }), ['policy']);
  const undo = useUndo();
  /** @param {DeletedSecret} secret */
  const cells = (secret) => [
    html`<span class="id">${split(secret.id)[1]}</span>`,
    secret.versions,
    h(Time, { at: secret.at, isRelative: true }),
    actor(secret),
    h(Time, { at: secret.expires_at, isRelative: true }),
    undo.button(secret.index, 'Restore', split(secret.id)[1]),
  ];
  /** @param {NonNullable<typeof found.data>} page */
  const show = ({ secrets, next }) => [
    secrets.length
      ? table('Deleted secrets', ['Name', 'Versions', 'Deleted', 'Deleted by', 'Expires', 'Action'], secrets, cells)
      : h(EmptyState, { icon: 'key', title: 'No deleted secrets found.' }, 'This page lists the deleted secrets that you can restore.'),
    next && html`<p class="pages"><a href=${link('deleted', '', { cursor: next })}>Older deletions</a></p>`,
  ];
  const description = retention(found.data, 'You can restore a deleted secret');
  return html`${h(PageHeader, { title: 'Recently deleted', description, crumbs: [['Secrets', link('secrets')]] })} ${undo.view}
    <section>${shown({ from: found, rows: 6, show })}</section>`;
}

function useUndo() {
  const [index, select] = useState(0);
  const report = (/** @type {string} */ text) => (notice.value = { path: '/history', text, index: 0 });
  return {
    /** @param {number} entry @param {string} verb @param {string} object */
    button: (entry, verb, object) => html`<button type="button" class="small" aria-label="${verb} ${object}" onClick=${() => select(entry)}>${verb}</button>`,
    view: html`${h(Notice, { path: '/history' })}${index > 0 && h(UndoChange, { index, report, close: () => select(0) })}`,
  };
}

/** @param {Paged | undefined} page @param {string} text */
const retention = (page, text) => page && (page.undo_days ? `${text} for ${counted(page.undo_days, 'day')}.` : 'Undo is disabled on this cluster.');

/** @param {{actor: string | null}} entry */
const actor = (entry) => (entry.actor ? h(IdLink, { id: entry.actor }) : soft('System'));
