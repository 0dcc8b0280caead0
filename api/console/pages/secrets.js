// All secrets that one may see: a search over all, and a tree of their folders.

import { NewFolder } from '../forms/folder-dialogs.js';
import { Notice } from '../forms/notice.js';
import { link } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { folderLink, isFolderPath, notice, permittedBelow } from '../lib/folders.js';
import {
  Command, EmptyState, Icon, PAGE, PageHeader, Pages, Time, annotation, counted, isDynamic, quoted, shown, soft, split, table, useFirst,
} from '../lib/parts.js';
import { account, addsSecrets, session } from '../lib/session.js';
import { h, html, useLayoutEffect, useState } from '../lib/ui.js';

/** @param {PageProps} props */
export function Secrets({ address: { query } }) {
  const search = query.get('search') ?? '';
  const under = query.get('under') ?? '';
  const offset = Number(query.get('offset')) || 0;
  const sort = query.get('sort') ?? '';
  const path = `/resources/${part(account.value)}/variable`;
  const filter = { words: search, under };
  const page = { ...filter, limit: PAGE, offset, sort, details: 'true' };
  // Counting goes through all secrets, so the first rows do not wait for it.
  /** @type {import('../lib/api.js').Loaded<Resource[]>} */
  const rows = useLoaded(String(query), (signal) => get(path, { query: page, signal }), ['policy', 'values']);
  /** @type {import('../lib/api.js').Loaded<Counts & {under: string}>} */
  const counts = useLoaded(
    JSON.stringify(filter),
    async (signal) => ({ ...(await get(path, { query: { ...filter, count: 'true', branches: 'true' }, signal })), under }),
    ['policy'],
  );
  const count = counts.data?.count;
  const [isNaming, setNaming] = useState(false);

  /** @param {string} name @param {string} first the order after the first click @param {string} second */
  function sortable(name, first, second) {
    const current = sort || 'id';
    /** @type {'ascending' | 'descending'} */
    const direction = current.startsWith('-') ? 'descending' : 'ascending';
    const href = link('secrets', '', { search, under, sort: current === first ? second : first });
    return { name, href, direction: [first, second].includes(current) ? direction : undefined };
  }
  const columns = [sortable('Name', 'id', '-id'), 'Description', 'Version', sortable('Updated', '-updated', 'updated')];
  const pages = () => h(Pages, { offset, hasMore: offset + PAGE < (count ?? 0), to: (to) => link('secrets', '', { search, under, sort, offset: to }) });
  useLayoutEffect(() => void scrollTo(0, 0), [offset]);

  /** @param {Resource[]} found */
  function list(found) {
    if (!found.length) return h(NoSecrets, { isFiltered: Boolean(search || under || offset) });
    const range = offset > 0 || found.length === PAGE ? `${offset + 1}–${offset + found.length} of ` : '';
    return html`<div class="card-header">
        <span class="soft" role="status">${count === undefined ? 'Counting…' : range + counted(count, 'secret')}</span>${pages()}
      </div>
      ${table('Secrets', columns, found, cells, (one) => one.id)} ${pages()}`;
  }

  const description = search
    ? html`Results for “${search}”. <a href=${link('secrets', '', { under })}>Show all</a>`
    : 'Passwords, tokens and keys that you can access.';
  const actions =
    addsSecrets() &&
    html`<a class="button" href=${link('deleted')}>Recently deleted</a>
      ${session.value?.sees.creates && html`<button type="button" onClick=${() => setNaming(true)}>${h(Icon, { name: 'folder' })}New folder</button>`}
      <a class="button" href=${link('import-secrets', '', { under })}>${h(Icon, { name: 'upload' })}Import secrets</a>
      <a class="button main" href=${link('new-secret', '', { under })}>${h(Icon, { name: 'plus' })}Create secret</a>`;
  return html`${h(PageHeader, { title: 'Secrets', description }, actions)}
    ${notice.value?.path === '' && h(Notice, { path: '' })}
    ${isNaming && h(NewFolder, { path: under, close: () => setNaming(false) })}
    <div class="with-tree">
      <nav aria-label="Folders">${shown({ from: counts, show: (data) => h(Tree, { ...data, search, sort }) })}</nav>
      <section>${shown({ from: rows, rows: 10, show: list })}</section>
    </div>
    ${h(Command, { text: `conclave secret list${under && ` ${isFolderPath(under) ? '' : '--under '}${quoted(under)}`}${search && ` --words ${quoted(search)}`}` })}`;
}

/** @param {Resource} secret */
function cells(secret) {
  const name = split(secret.id)[1];
  const current = secret.secrets?.at(-1);
  return [
    html`<a href=${link('secret', name)}>${name}</a>`,
    annotation(secret, 'description'),
    current?.version ?? soft(isDynamic(secret) ? 'Dynamic' : 'No value'),
    h(Time, { at: current?.created_at ?? secret.created_at, isRelative: true }),
  ];
}

/**
 * The folders above the chosen one, and those directly below. They narrow a search, and otherwise lead to their pages.
 * @param {Counts & {under: string, search: string, sort: string}} props
 */
function Tree({ branches, branch_count: total, under, search, sort }) {
  const empty = search ? [] : [...new Set(permittedBelow(under))].filter((name) => !branches.some((branch) => branch.name === name));
  const folders = [...branches, ...empty.map((name) => ({ name, count: 0 }))].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const { some, more } = useFirst(folders, 'folders', 30);
  const path = under ? under.split('/') : [];
  const to = (/** @type {string[]} */ names) => (search ? link('secrets', '', { under: names.join('/'), search, sort }) : folderLink(names.join('/')));
  const folder = () => h(Icon, { name: 'folder' });
  /** @param {number} depth @returns {import('preact').VNode} */
  const level = (depth) => html`<li>
    <a href=${to(path.slice(0, depth))} aria-current=${depth === path.length ? 'true' : undefined}>${folder()}${path[depth - 1] ?? 'All'}</a>
    <ul>
      ${depth < path.length
        ? level(depth + 1)
        : some.map(({ name, count }) => html`<li key=${name}><a href=${to([...path, name])}>${folder()}${name}</a> ${soft(count.toLocaleString('en'))}</li>`)}
    </ul>
  </li>`;
  return html`<ul class="tree">${level(0)}</ul>
    ${more || (total > branches.length && html`<p class="soft">Showing ${branches.length} of ${total} folders. Use the search to find others.</p>`)}`;
}

/** @param {{isFiltered: boolean}} props */
function NoSecrets({ isFiltered }) {
  const clear = html`<a class="button" href=${link('secrets')}>Clear filters</a>`;
  const create = addsSecrets() && html`<a class="button" href=${link('new-secret')}>Create your first secret</a>`;
  const advice = create ? 'Store a value, and then grant access to it.' : 'Ask the owner of a secret to grant you access.';
  return html`<div role="status">
    ${isFiltered
      ? h(EmptyState, { icon: 'search', title: 'No matching secrets.', action: clear }, 'Search matches word prefixes in names and annotations.')
      : h(EmptyState, { icon: 'key', title: 'No secrets found.', action: create }, advice)}
  </div>`;
}
