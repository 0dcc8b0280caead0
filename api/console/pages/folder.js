// The page of a folder: its subfolders and keys, and everything that one does with them.

import { AddSecret, DeleteFolder, DownloadFolder, NewFolder } from '../forms/folder-dialogs.js';
import { FolderKeys } from '../forms/folder-keys.js';
import { Move } from '../forms/move.js';
import { Notice } from '../forms/notice.js';
import { ShareFolder } from '../forms/share-folder.js';
import { link } from '../lib/address.js';
import { useLoaded } from '../lib/api.js';
import { baseName, crumbsAbove, findSiblings, folderLink, getFolder, join, parentOf } from '../lib/folders.js';
import { Card, Command, EmptyState, Icon, PageHeader, Pages, quoted, shown, useFirst } from '../lib/parts.js';
import { h, html, useState } from '../lib/ui.js';

const KEYS_PER_PAGE = 1000;
const TABS_MAX = 8;

/** @param {PageProps} props */
export function FolderPage({ address }) {
  const path = address.rest.replace(/\/$/, '');
  const offset = Number(address.query.get('offset')) || 0;
  const found = useLoaded(String(offset), (signal) => getFolder(path, { query: { offset, limit: KEYS_PER_PAGE }, signal }), ['policy', 'values']);
  const { data: siblings = [] } = useLoaded('', (signal) => findSiblings(path, signal), ['policy']);
  const [dialog, setDialog] = useState('');
  const mayCreate = found.data?.can_create;
  const isParent = found.data?.count === 0 && found.data.folders.length > 0;
  const hasSecrets = isParent || Boolean(found.data?.count);
  const mayMove = mayCreate && hasSecrets && found.data?.keys.every((key) => key.can_read && key.can_update);
  const mayDelete = hasSecrets && (mayCreate || !isParent) && found.data?.keys.every((key) => (key.policy ? found.data?.can_share : key.can_update));
  const props = { path, close: () => setDialog('') };
  /** @param {string} name @param {import('../lib/layout.js').IconName} icon @param {string} text */
  const opener = (name, icon, text, style = '') => html`<button type="button" class=${style} onClick=${() => setDialog(name)}>${h(Icon, { name: icon })}${text}</button>`;

  /** @param {Folder} folder */
  const actions = ({ keys, can_share: canShare }) => [
    (mayCreate || keys.some((key) => key.can_update)) &&
      html`<a class="button" href=${link('import-secrets', '', { under: path })}>${h(Icon, { name: 'upload' })}Import</a>`,
    keys.some((key) => key.version) && keys.every((key) => key.can_read) && opener('download', 'download', 'Download'),
    canShare && opener('share', 'users', 'Share folder'),
    mayCreate && opener('add', 'plus', 'Add secret', 'main'),
  ];
  /** @param {Folder} folder */
  function show(folder) {
    const advice = folder.can_create ? 'Add a secret, or import a .env, JSON or YAML file.' : 'The folder is empty, or you do not have access to its secrets.';
    const keys = folder.keys.length ? h(FolderKeys, { path, folder, siblings }) : h(EmptyState, { icon: 'key', title: 'No secrets in this folder.' }, advice);
    return html`${folder.folders.length > 0 && h(Subfolders, { path, names: folder.folders })}
      ${!isParent &&
      html`<section>
        ${keys} ${h(Pages, { offset, size: KEYS_PER_PAGE, hasMore: offset + KEYS_PER_PAGE < folder.count, to: (to) => link('folder', path, { offset: to }) })}
      </section>`}`;
  }
  return html`${h(PageHeader, { title: `${path}/`, crumbs: crumbsAbove(path) }, found.data && actions(found.data))}
    <div class="folder-bar">
      ${h(Siblings, { path, siblings })}
      <div class="actions">
        ${siblings.length > 1 && !isParent && html`<a class="button small" href=${link('compare', path)}>${h(Icon, { name: 'columns' })}Compare</a>`}
        ${mayCreate && opener('folder', 'folder', 'New folder', 'small')}
        ${mayMove && opener('move', 'move', 'Move folder', 'small')}
        ${mayDelete && opener('delete', 'trash', 'Delete folder', 'small danger')}
        ${mayCreate && html`<a class="button small" href=${link('deleted')}>${h(Icon, { name: 'trash' })}Recently deleted</a>`}
      </div>
    </div>
    ${h(Notice, { path })}
    ${shown({ from: found, rows: 8, show })}
    ${Boolean(found.data?.count) && h(Command, { text: `conclave run --from ${quoted(path)} -- COMMAND` })}
    ${dialog === 'add' && h(AddSecret, props)} ${dialog === 'folder' && h(NewFolder, props)}
    ${dialog === 'download' && h(DownloadFolder, props)} ${dialog === 'share' && h(ShareFolder, props)}
    ${dialog === 'move' && h(Move, { from: path, isFolder: true, close: props.close })} ${dialog === 'delete' && h(DeleteFolder, props)}`;
}

/** Siblings are usually environments. @param {{path: string, siblings: string[]}} props */
function Siblings({ path, siblings }) {
  const paths = siblings.length > 0 && siblings.length <= TABS_MAX && parentOf(path) ? siblings : [path];
  return html`<nav class="tabs" aria-label="Sibling folders">
    ${paths.map((other) => html`<a href=${link('folder', other)} aria-current=${other === path ? 'page' : undefined}>${baseName(other)}</a>`)}
  </nav>`;
}

/** @param {{path: string, names: string[]}} props */
function Subfolders({ path, names }) {
  const { some, more } = useFirst(names, 'folders', 24);
  const actions = names.length > 1 && html`<a class="button small" href=${link('compare', join(path, names[0]))}>${h(Icon, { name: 'columns' })}Compare subfolders</a>`;
  const all = html`<a class="button small" href=${link('secrets', '', { under: path })}>List all secrets</a>`;
  return h(
    Card,
    { title: 'Folders', actions: [actions, all] },
    html`<ul class="folders">${some.map((name) => html`<li key=${name}><a href=${folderLink(join(path, name))}>${h(Icon, { name: 'folder' })}${name}</a></li>`)}</ul>`,
    more,
  );
}
