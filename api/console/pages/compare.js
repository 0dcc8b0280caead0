// Folders side by side. The server compares the values, so none reaches the browser until it is shown.

import { Notice } from '../forms/notice.js';
import { go, link } from '../lib/address.js';
import { get, useAction, useLoaded } from '../lib/api.js';
import { baseName, changeFolder, cleanPath, crumbsAbove, findSiblings, folderRoute, getFolder, join, notice, parentOf } from '../lib/folders.js';
import { Command, EmptyState, Icon, PAGE, PageHeader, Tag, Trouble, counted, quoted, shown, soft, useFirst } from '../lib/parts.js';
import { useValues } from '../lib/revealed.js';
import { h, html, useState } from '../lib/ui.js';

/** The server's limit. */
const FOLDERS_MAX = 6;

/** @typedef {FolderDiff & {details: Folder[]}} Comparison */

/** The distinct values of a key, in the order of the folders. @param {KeyDiff} key */
const groupsOf = ({ cells }) => [...new Set(cells.flatMap((cell) => cell.value_group ?? []))];
/** @param {KeyDiff} key */
const isMissing = ({ cells }) => cells.some((cell) => !cell.is_present);
/** @param {KeyDiff} key */
const isDifferent = (key) => groupsOf(key).length > 1;
/** @type {Record<string, (key: KeyDiff) => boolean>} */
const FILTERS = { 'All keys': () => true, Missing: isMissing, Different: isDifferent };

/** @param {PageProps} props */
export function Compare({ address: { rest: path, query } }) {
  const siblings = useLoaded('', (signal) => findSiblings(path, signal));
  // Comparing is audited as reading, so unrelated top-level folders and long lists are not compared by default.
  const usual = siblings.data && (parentOf(path) && siblings.data.length <= FOLDERS_MAX ? siblings.data : [path]);
  const paths = query.has('with') ? [...new Set(query.getAll('with'))].toSorted() : usual;
  const found = useLoaded(JSON.stringify(paths ?? []), async (signal) => {
    if (!paths || paths.length < 2) return paths && null;
    const details = await Promise.all(paths.map((one) => getFolder(one, { signal })));
    const result = await get(folderRoute('folder-diffs', paths[0]), { query: { with: paths.slice(1) }, signal });
    return /** @type {Comparison} */ ({ ...result, details });
  });
  const choose = (/** @type {string[]} */ chosen) => go(link('compare', path, { with: chosen }), true);
  const show = (/** @type {typeof found.data} */ comparison) =>
    comparison ? h(Differences, { path, comparison, refresh: found.again }) : h(EmptyState, { icon: 'columns', title: 'Select another folder to compare.' });
  const description = 'Find the keys that are missing or differ. Each comparison is logged.';
  const refresh = html`<button type="button" onClick=${found.again}>${h(Icon, { name: 'sync' })}Refresh</button>`;
  return html`${h(PageHeader, { title: 'Compare folders', description, crumbs: crumbsAbove(`${path}/`) }, refresh)}
    ${siblings.error && h(Trouble, { error: siblings.error, again: siblings.again })}
    ${h(Choice, { paths: paths ?? [path], siblings: siblings.data ?? [], choose })}
    ${h(Notice, { path, undone: found.again })}
    <section>${shown({ from: found, rows: 8, show })}</section>
    ${paths && paths.length > 1 && h(Command, { text: `conclave secret diff ${paths.slice(0, 2).map((one) => quoted(`${one}/`)).join(' ')}` })}`;
}

/** @param {{paths: string[], siblings: string[], choose: (paths: string[]) => void}} props */
function Choice({ paths, siblings, choose }) {
  const [typed, setTyped] = useState('');
  const isFull = paths.length >= FOLDERS_MAX;
  /** @param {string} other */
  const option = (other) => html`<label key=${other} class="check">
    <input type="checkbox" checked=${paths.includes(other)} disabled=${paths.includes(other) ? paths.length === 1 : isFull}
      onChange=${() => choose(paths.includes(other) ? paths.filter((one) => one !== other) : [...paths, other])} />${other}/
  </label>`;
  /** @param {SubmitEvent} event */
  function add(event) {
    event.preventDefault();
    if (cleanPath(typed)) choose([...paths, cleanPath(typed)]);
    setTyped('');
  }
  return html`<form class="toolbar choice" aria-label="Folders to compare" onSubmit=${add}>
    <div class="actions">${[...new Set([...siblings.slice(0, 12), ...paths])].toSorted().map(option)}</div>
    ${isFull
      ? soft(`You can compare up to ${FOLDERS_MAX} folders.`)
      : html`<input aria-label="Another folder" placeholder="Another folder" autocapitalize="none" spellcheck=${false} value=${typed}
          onInput=${(/** @type {FieldEvent} */ event) => setTyped(event.target.value)} /><button>Add</button>`}
  </form>`;
}

/** @param {{path: string, comparison: Comparison, refresh: () => void}} props */
function Differences({ path: pagePath, comparison, refresh }) {
  const { folders, details, keys } = comparison;
  const [filter, setFilter] = useState('All keys');
  const { some, more } = useFirst(keys.filter(FILTERS[filter]), 'keys', PAGE);
  const values = useValues(comparison);
  const action = useAction();
  const areSiblings = folders.every((path) => parentOf(path) === parentOf(folders[0]));
  const labels = folders.map((path) => (areSiblings ? baseName(path) : path));

  /** @param {string} name @param {number} from @param {number} to */
  const copy = (name, from, to) =>
    action.run(async () => {
      const { warnings, index } = await changeFolder(folders[to], { copy: { [name]: join(folders[from], name) } }).finally(refresh);
      notice.value = { path: pagePath, text: `Copied ${name} from ${folders[from]}/ to ${folders[to]}/.`, warnings, index };
    });
  /** @param {KeyDiff} key @param {number} at */
  function missing(key, at) {
    const declared = details[at].keys.find(({ name }) => name === key.name);
    const sources = (declared ? declared.can_update : details[at].can_create) ? groupsOf(key) : [];
    const buttons = sources.map((group) => key.cells.findIndex((cell) => cell.value_group === group)).map((from) => html`<button type="button" class="small"
      aria-label="Copy from ${labels[from]} to ${labels[at]}: ${key.name}" onClick=${() => copy(key.name, from, at)}>Copy from ${labels[from]}</button>`);
    return html`<td class="missing" data-label=${labels[at]}><div>${h(Tag, { tone: 'bad' }, 'Missing')}${buttons}</div></td>`;
  }
  /** @param {KeyDiff} key @param {number} at */
  function present(key, at) {
    const group = key.cells[at].value_group ?? -1;
    const name = join(folders[at], key.name);
    const isShared = group >= 0 && key.cells.filter((cell) => cell.value_group === group).length > 1;
    const state = isDifferent(key) && group >= 0
      ? h(Tag, { tone: 'warn' }, `Value ${'ABCDEF'[groupsOf(key).indexOf(group)]}`)
      : html`<span class=${group < 0 ? 'soft' : 'good'}>${h(Icon, { name: 'check' })} ${isShared ? 'Same' : group < 0 ? 'Set, not compared' : 'Set'}</span>`;
    return html`<td data-label=${labels[at]}><div><a href=${link('secret', name)} title="Open ${name}">${state}</a>${values.view(name)}</div></td>`;
  }
  /** @param {KeyDiff} key */
  function row(key) {
    const readable = folders.flatMap((path, at) => (typeof key.cells[at].value_group === 'number' ? join(path, key.name) : []));
    return html`<tr key=${key.name}>
      <th scope="row"><div><code>${key.name}</code>${readable.length > 0 && values.button(readable, key.name)}</div></th>
      ${key.cells.map((cell, at) => (cell.is_present ? present : missing)(key, at))}
    </tr>`;
  }
  /** @param {string} path @param {number} at */
  function header(path, at) {
    const count = keys.filter(({ cells }) => !cells[at].is_present).length;
    return html`<th scope="col"><a href=${link('folder', path)}>${labels[at]}</a> ${count ? html`<span class="bad">${count} missing</span>` : counted(keys.length, 'key')}</th>`;
  }
  if (!keys.length) return h(EmptyState, { icon: 'key', title: 'No secrets in these folders.' });
  return html`<div class="tabs" role="group" aria-label="Filter">
      ${Object.entries(FILTERS).map(([name, matches]) => html`<button type="button" aria-pressed=${name === filter ? 'true' : 'false'} onClick=${() => setFilter(name)}>
        ${name} ${h(Tag, { tone: 'plain' }, keys.filter(matches).length)}
      </button>`)}
    </div>
    ${[action.error, values.error].map((error) => error && h(Trouble, { error }))}
    ${some.length
      ? html`<div class="wide comparison" tabindex="0" role="region" aria-label="Comparison"><table>
          <thead><tr><th scope="col">Key</th>${folders.map(header)}</tr></thead><tbody>${some.map(row)}</tbody>
        </table></div>`
      : h(EmptyState, { icon: 'check', title: `No keys are ${filter.toLowerCase()}.` })}
    ${more}<p class="hint">Within a row, values that have the same letter are equal. A secret that you cannot view is shown as missing.</p>`;
}
