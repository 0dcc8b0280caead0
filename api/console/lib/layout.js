// Building blocks of a page that know nothing about the API: icons, headers, cards, dialogs, tables and text to copy.

import { h, html, useEffect, useLayoutEffect, useRef, useState } from './ui.js';

/** @typedef {import('./ui.js').Children} Children */

/** @param {number} x @param {number} y @param {number} r */
const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const RING = circle(10, 10, 7.5);

/** Line icons on a 20 × 20 grid. They are decorative: the text beside an icon carries its meaning. */
const PATHS = {
  application: 'M10 2.5l7 3.5v8l-7 3.5L3 14V6zM3 6l7 3.5L17 6M10 9.5v8',
  audit: 'M3 5h1M7 5h10M3 10h1M7 10h10M3 15h1M7 15h6',
  certificate: `${circle(10, 7.5, 5)}M7 11.5V18l3-2 3 2v-6.5`,
  check: 'M4 10.5l4 4 8-9',
  clock: `${RING}M10 6v4l3 2`,
  close: 'M5 5l10 10M15 5L5 15',
  cluster: `${circle(10, 4.5, 2.3)}${circle(4.5, 15, 2.3)}${circle(15.5, 15, 2.3)}M9 7l-3.5 5.5M11 7l3.5 5.5M7 15h6`,
  columns: 'M3 3.5h14v13H3zM10 3.5v13',
  copy: 'M7 7h10v10H7zM13 4V3H3v10h1',
  down: 'M10 4v12M6 12l4 4 4-4',
  download: 'M10 3v10M6 9l4 4 4-4M3 14v3h14v-3',
  edit: 'M3.5 16.5l1-4L13.5 3.5l3 3-9 9zM11.5 5.5l3 3',
  eye: `M2 10c4-7 12-7 16 0-4 7-12 7-16 0${circle(10, 10, 2)}`,
  folder: 'M2.5 4H8l2 2.5h7.5V16h-15z',
  hide: 'M2 10c4-7 12-7 16 0-4 7-12 7-16 0M4 3.5l12 13',
  home: 'M3 9l7-6 7 6v8h-5v-5H8v5H3z',
  info: `${RING}M10 9.5V14M10 6.5v.1`,
  key: `${circle(6.5, 13.5, 3.5)}M9 11l7.5-7.5M15 5l2.5 2.5M12.5 7.5l2 2`,
  lock: 'M4 9h12v8H4zM6.5 9V6a3.5 3.5 0 0 1 7 0v3M10 12v2',
  menu: 'M3 5h14M3 10h14M3 15h14',
  move: 'M3 10h10M9.5 6l4 4-4 4M17 4v12',
  plus: 'M10 4v12M4 10h12',
  policy: 'M4 2.5h8l4 4v11H4zM7 10h6M7 13.5h6M7 6.5h2',
  search: `${circle(9, 9, 5.5)}M13 13l4 4`,
  server: 'M3 3h14v5.5H3zM3 11.5h14V17H3zM6 5.8h1M6 14.2h1',
  shield: 'M10 2.5L16.5 5c0 7-2 10-6.5 12.5C5.5 15 3.5 12 3.5 5zM7.5 10l2 2 3-4',
  sort: 'M6.5 8L10 4.5 13.5 8M6.5 12l3.5 3.5 3.5-3.5',
  sync: 'M3 6.5h13M13 3l3.5 3.5L13 10M17 13.5H4M7 10l-3.5 3.5L7 17',
  terminal: 'M3.5 5.5L8 10l-4.5 4.5M10.5 15h6',
  trash: 'M3.5 5.5h13M7.5 5.5V3h5v2.5M5 5.5l.7 11.5h8.6L15 5.5M8.5 9v5M11.5 9v5',
  up: 'M10 16V4M6 8l4-4 4 4',
  upload: 'M10 13V3M6 7l4-4 4 4M3 14v3h14v-3',
  user: `${circle(10, 6.5, 3.2)}M4 17c0-6 12-6 12 0`,
  users: `${circle(7.5, 6.5, 3)}M2 16.5c0-5.5 11-5.5 11 0M13.5 4c3 1 3 4 0 5M15.5 12.5q2.5 1 2.5 4`,
  warning: 'M10 3l8 14H2zM10 8.5V12M10 14.5v.1',
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {{name: IconName}} props */
export function Icon({ name }) {
  return html`<svg class="icon" viewBox="0 0 20 20" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
}

/** @param {{title: Children, description?: Children, crumbs?: string[][], children?: Children}} props `crumbs`: pairs of text and link */
export function PageHeader({ title, description, crumbs = [], children }) {
  return html`<div class="page-header">
    ${crumbs.length > 0 &&
    html`<nav class="path" aria-label="Breadcrumb">${crumbs.map(([text, href], at) => html`${at > 0 && ' / '}<a href=${href}>${text}</a>`)}</nav>`}
    <div class="title"><h1 tabindex="-1">${title}</h1>${description && html`<p class="soft">${description}</p>`}</div>
    <div class="actions">${children}</div>
  </div>`;
}

/** @param {{title: Children, actions?: Children, isWide?: boolean, children?: Children}} props `isWide`: spans both columns of `.cards` */
export function Card({ title, actions, isWide, children }) {
  return html`<section class=${isWide ? 'all' : undefined}>
    <div class="card-header"><h2>${title}</h2><div class="actions">${actions}</div></div>
    ${children}
  </section>`;
}

/** @param {{icon: IconName, title: Children, action?: Children, children?: Children}} props */
export function EmptyState({ icon, title, action, children }) {
  return html`<div class="empty-state">
    ${h(Icon, { name: icon })}<strong>${title}</strong>
    <div class="soft">${children}</div>
    <div class="actions">${action}</div>
  </div>`;
}

/**
 * The rest of the page is inert while a dialog is open, and focus returns afterward.
 * @param {{label: string, close?: () => void, isCover?: boolean, isLarge?: boolean, children?: Children}} props
 *   without `close`, nothing closes it but the page
 */
export function Dialog({ label, close, isCover, isLarge, children }) {
  const self = /** @type {{current: HTMLDialogElement | null}} */ (useRef(null));
  useLayoutEffect(() => {
    const dialog = self.current;
    const before = document.activeElement;
    dialog?.showModal();
    return () => {
      dialog?.close();
      if (before instanceof HTMLElement && before.isConnected) before.focus();
    };
  }, []);
  /** @param {Event} event */
  const stop = (event) => {
    event.preventDefault();
    close?.();
  };
  return html`<dialog
    ref=${self}
    class=${isCover ? 'cover' : isLarge ? 'large' : ''}
    aria-label=${label}
    closedby=${close ? 'any' : 'none'}
    onCancel=${stop}
  >
    ${children}
  </dialog>`;
}

/**
 * @param {{text: string | (() => Promise<string>), label: string}} props `text` can be fetched on request.
 *   `label`: "API key" and "Copy API key" both name the button "Copy API key"
 */
export function CopyButton({ text, label }) {
  const [result, setResult] = useState('');
  useEffect(() => {
    const timer = result ? setTimeout(setResult, 3000, '') : undefined;
    return () => clearTimeout(timer);
  }, [result]);
  async function copy() {
    try {
      await navigator.clipboard.writeText(typeof text === 'string' ? text : await text());
      setResult('Copied');
    } catch {
      setResult('Copy failed');
    }
  }
  const name = label.startsWith('Copy ') ? label : `Copy ${label}`;
  return html`<span class="copy">
    <button type="button" class="quiet" aria-label=${name} title=${name} onClick=${copy}>
      ${h(Icon, { name: result === 'Copied' ? 'check' : 'copy' })}
    </button>
    <span aria-live="polite">${result}</span>
  </span>`;
}

/** @param {{text: string, label: string}} props `label`: what the text is, such as "API key" */
export function CodeBlock({ text, label }) {
  return html`<div class="code-block">
    <pre tabindex="0" role="group" aria-label=${label}>${text}</pre>${h(CopyButton, { text, label })}
  </div>`;
}

/**
 * The browser sorts a column that has `sort`; the server sorts one that has `href`.
 * @template T
 * @typedef {{name: string, sort?: (item: T) => string | number, href?: string, direction?: 'ascending' | 'descending'}} Column
 */

const collator = new Intl.Collator('en', { numeric: true });

/** @param {string | number} a @param {string | number} b */
const compare = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(String(a), String(b)));

/** @param {{label: string, columns: Column<any>[], rows: {item: unknown, key: unknown, cells: Children[]}[]}} props */
function Table({ label, columns, rows }) {
  const [order, setOrder] = useState({ name: '', sign: 1 });
  const valueOf = columns.find(({ name }) => name === order.name)?.sort;
  const sorted = valueOf ? [...rows].sort((a, b) => order.sign * compare(valueOf(a.item), valueOf(b.item))) : rows;
  /** @param {Column<any>} column */
  function header({ name, sort, href, direction }) {
    if (!sort && !href) return html`<th scope="col">${name}</th>`;
    const current = name !== order.name ? direction : order.sign > 0 ? 'ascending' : 'descending';
    const content = [name, h(Icon, { name: !current ? 'sort' : current === 'ascending' ? 'up' : 'down' })];
    const toggle = () => setOrder({ name, sign: current === 'ascending' ? -1 : 1 });
    return html`<th scope="col" class="sortable" aria-sort=${current}>
      ${href ? html`<a href=${href}>${content}</a>` : html`<button type="button" onClick=${toggle}>${content}</button>`}
    </th>`;
  }
  return html`<div class="wide" tabindex="0" role="region" aria-label=${label}>
    <table>
      <thead><tr>${columns.map(header)}</tr></thead>
      <tbody>
        ${sorted.map(({ key, cells }) => html`<tr key=${key}>
          ${cells.map((cell, at) => (at ? html`<td data-label=${columns[at]?.name}>${cell}</td>` : html`<th scope="row">${cell}</th>`))}
        </tr>`)}
      </tbody>
    </table>
  </div>`;
}

/**
 * A table whose rows are stacked where it is narrow. The first cell of a row is its header.
 * @template T
 * @param {string} label @param {(string | Column<T>)[]} columns @param {T[]} items @param {(item: T) => Children[]} cells
 * @param {(item: T) => unknown} [key]
 */
export function table(label, columns, items, cells, key) {
  return h(Table, {
    label,
    columns: columns.map((column) => (typeof column === 'string' ? { name: column } : column)),
    rows: items.map((item, at) => ({ item, key: key?.(item) ?? at, cells: cells(item) })),
  });
}
