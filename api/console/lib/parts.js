// Parts that several pages use: states of loading, tables, filters, times, ids, tags.

import { go, link } from './address.js';
import { writesRefused } from './health.js';
import { CopyButton, Icon } from './layout.js';
import { account, session } from './session.js';
import { h, html, useLayoutEffect, useRef, useState } from './ui.js';

export { Card, CodeBlock, CopyButton, EmptyState, Icon, PageHeader, table } from './layout.js';

/** @typedef {import('./ui.js').Children} Children */

/** Grey rows of the final height; for 150 ms nothing shows. @param {{rows?: number}} props */
export function Waiting({ rows = 3 }) {
  return html`<div class="waiting" role="status">
    <span class="unseen">Loading</span>
    ${Array.from({ length: rows }, () => html`<i></i>`)}
  </div>`;
}

/**
 * An error, where the data would be.
 * @param {{error: import('./api.js').Refusal, again?: () => void, needs?: Children}} props `needs`: what a role
 *   needs to see it
 */
export function Trouble({ error, again, needs }) {
  const request = error.requestId && html`<p class="soft">Request ID: ${error.requestId}</p>`;
  if (error.isForRights && needs) return html`<div class="refused" role="status"><p>${needs}</p>${request}</div>`;
  return html`<div class="trouble" role="alert">
    <p><strong>${error.isUnknown ? 'The change may or may not have been applied.' : 'Request failed:'}</strong> ${(error.status === 405 && writesRefused()) || error.message} ${error.code === 'referral_failed' && writesRefused()}</p>
    ${request}
    ${again && html`<button type="button" onClick=${again}>Try again</button>`}
  </div>`;
}

/**
 * Loaded data, or the state of loading it.
 * @template T
 * @param {{from: import('./api.js').Loaded<T>, rows?: number, needs?: Children, show: (data: T) => Children}} what
 */
export function shown({ from, rows, needs, show }) {
  const { data, error, again, isBusy } = from;
  if (data === undefined) return error ? h(Trouble, { error, again, needs }) : h(Waiting, { rows });
  return html`<div class=${error ? 'stale' : undefined} aria-busy=${isBusy ? 'true' : 'false'}>
    ${error && html`${h(Trouble, { error, again })}<p class="warn">The data below could not be refreshed and may be out of date.</p>`}
    ${show(data)}
  </div>`;
}

/** What came of an action. @param {{of: import('./api.js').Action, needs?: Children}} props */
export function Result({ of: { said, error }, needs }) {
  return html`<p role="status">${said}</p>${error && h(Trouble, { error, needs })}`;
}

/**
 * A button that changes something; without `onClick` it sends its form.
 * @param {{action: import('./api.js').Action, text: string, onClick?: () => void, isMain?: boolean}} props
 */
export function ChangeButton({ action, text, onClick, isMain }) {
  return html`<button type=${onClick ? 'button' : 'submit'} class=${isMain ? 'main' : ''}
      aria-disabled=${action.isBusy ? 'true' : undefined} onClick=${onClick}>${text}</button>`;
}

/** Rows of a list on one page. */
export const PAGE = 100;

/** @param {{offset: number, size?: number, hasMore: boolean, to: (offset: number) => string}} props */
export function Pages({ offset, size = PAGE, hasMore, to }) {
  if (!offset && !hasMore) return null;
  return html`<p class="pages">
    ${offset > 0 && html`<a class="button" href=${to(Math.max(0, offset - size))}>Previous</a>`}
    ${hasMore && html`<a class="button" href=${to(offset + size)}>Next</a>`}
  </p>`;
}

/** Such as "1,200 secrets". @param {number} count @param {string} noun */
export const counted = (count, noun) => `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;

/** @param {Children} text */
export const soft = (text) => html`<span class="soft">${text}</span>`;

/** @param {Resource} resource @param {string} name */
export const annotation = (resource, name) => resource.annotations.find((one) => one.name === name)?.value;

/** Whether an issuer generates the values of a secret. @param {Resource} secret */
export const isDynamic = (secret) =>
  session.value?.sees.leases && !secret.secrets?.length && split(secret.id)[1].startsWith('data/dynamic/') && annotation(secret, 'dynamic/issuer');

/** @param {{of: Resource, children?: Children}} props */
export function About({ of, children }) {
  return html`<dl class="facts">
    <dt>Owner</dt><dd>${h(IdLink, { id: of.owner })}</dd>
    ${of.policy && html`<dt>Declared in</dt><dd>${h(IdLink, { id: of.policy })}</dd>`}
    <dt>Created</dt><dd>${h(Time, { at: of.created_at })}</dd>
    ${children} ${of.annotations.map((note) => html`<dt>${note.name}</dt><dd>${note.value}</dd>`)}
  </dl>`;
}

/** @param {{tone: 'good' | 'warn' | 'bad' | 'plain', children?: Children}} props */
export function Tag({ tone, children }) {
  return html`<span class=${`tag ${tone}`}>${children}</span>`;
}

/** Unit, its seconds, and the least number of it. */
const UNITS = /** @type {const} */ ([
  ['year', 31_536_000, 2],
  ['day', 86_400, 1],
  ['hour', 3_600, 1],
  ['minute', 60, 1],
]);
const words = new Intl.RelativeTimeFormat('en');

/** Such as "in 89 days": what ends soon is counted in days. @param {string} at @param {number} [now] */
export function relative(at, now = Date.now()) {
  const seconds = (Date.parse(at) - now) / 1000;
  for (const [unit, size, least] of UNITS) {
    if (Math.abs(seconds) >= size * least) return words.format((unit === 'year' ? Math.round : Math.trunc)(seconds / size), unit);
  }
  return seconds > 5 ? 'in less than a minute' : 'just now';
}

/** Local time, such as 2026-12-21 22:50:34. @param {string} at */
export function local(at) {
  const date = new Date(at);
  if (Number.isNaN(date.getTime())) return at;
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace('T', ' ');
}

/** @param {{at: string, isRelative?: boolean}} props */
export function Time({ at, isRelative }) {
  return html`<time datetime=${at} title=${isRelative ? local(at) : relative(at)}>${isRelative ? relative(at) : local(at)}</time>`;
}

/** An id without its account: kind and name. @param {string} id @returns {[string, string]} */
export function split(id) {
  const [, kind = '', ...name] = id.split(':');
  return name.length ? [kind, name.join(':')] : ['', id];
}

/** Not a link, because the resource may not exist. @param {string} id */
export const plainId = (id) => (split(id)[0] === 'folder' ? `folder ${folderText(split(id)[1])}` : split(id).join(' '));

/** The page of a folder, whose ID can end with a scope. @param {string} name */
export const scopedFolderLink = (name) => link('folder', name.replace(/\/\.(\/\*)?$/, ''));

/** A scope is explained, because its notation is not obvious. @param {string} name */
export function folderText(name) {
  if (name.endsWith('/./*')) return `${name.slice(0, -3)} (subfolders only)`;
  return name.endsWith('/.') ? `${name.slice(0, -1)} (without subfolders)` : `${name}/`;
}

/** @param {{id: string}} props */
export function IdLink({ id }) {
  const [kind, name] = split(id);
  if (kind && !id.startsWith(`${account.value}:`)) return html`<span class="id">${id}</span>`;
  const isIdentity = ['user', 'host', 'group', 'layer'].includes(kind);
  const page = { policy: 'policy', variable: 'secret' }[kind];
  const other = kind === 'folder' ? scopedFolderLink(name) : page && link(page, name);
  const to = isIdentity ? link('identity', `${kind}/${name}`) : other;
  const text = kind === 'folder' ? folderText(name) : name;
  return html`<span class="id">${soft(kind)}${kind && '\u00a0'}${to ? html`<a href=${to}>${text}</a>` : text}</span>`;
}

/** What does the same on the command line. @param {{text: string}} props */
export function Command({ text }) {
  return html`<p class="command">
    <span class="soft" title="CLI command">${h(Icon, { name: 'terminal' })}<span class="unseen">CLI command</span></span>
    <code>${text}</code>${h(CopyButton, { text, label: 'command' })}
  </p>`;
}

/** A word for the shell. @param {string} word */
export function quoted(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * The first items of a list, and a button for the rest.
 * @template T
 * @param {T[]} items @param {string} what
 */
export function useFirst(items, what, first = 20) {
  const [isAll, setAll] = useState(false);
  const rest = isAll ? 0 : items.length - first;
  return {
    some: isAll ? items : items.slice(0, first),
    more: rest > 0 && html`<button type="button" onClick=${() => setAll(true)}>Show ${rest} more ${what}</button>`,
  };
}

/**
 * A form whose fields go into the address, and come from there when it changes.
 * @param {{address: import('./address.js').Address, again: () => void, text?: string, children?: Children}} props
 */
export function Filters({ address: { page, rest, query }, again, text = 'Search', children }) {
  const form = /** @type {{current: HTMLFormElement}} */ (useRef(/** @type {unknown} */ (null)));
  useLayoutEffect(() => {
    for (const field of /** @type {NodeListOf<HTMLInputElement>} */ (form.current.querySelectorAll('[name]'))) {
      if (field.type === 'checkbox') field.checked = query.has(field.name);
      else field.value = query.get(field.name) ?? '';
    }
  }, [String(query)]);
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    const to = link(page, rest, Object.fromEntries([...new FormData(form.current)].map(([name, value]) => [name, String(value).trim()])));
    if (to === location.hash) again();
    else go(to);
  }
  return html`<form ref=${form} class="filters" autocomplete="off" spellcheck=${false} onSubmit=${submit}>
    ${children}<button>${text}</button>${query.size > 0 && html`<a href=${link(page, rest)}>Clear</a>`}
  </form>`;
}
