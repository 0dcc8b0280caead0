// Paths of folders, and the requests that read and change them. The empty path stands for the top level, which is not a folder.

import { link } from './address.js';
import { changes, get, part, send } from './api.js';
import { formError } from './form.js';
import { counted } from './parts.js';
import { account, session } from './session.js';
import { signal } from './ui.js';

/** The result of the last change, for the page of its folder. `index` identifies a change that can be undone, and `origin` is where a move began. */
export const notice = signal(/** @type {{path: string, text: string, warnings?: string[], index?: number, origin?: string} | undefined} */ (undefined));

/** 0 if the change cannot be undone. @param {Response} response */
export const undoIndex = (response) => Number(response.headers.get('x-conclave-undo'));

/** @param {string} path @param {string} name */
export const join = (path, name) => (path ? `${path}/${name}` : name);
/** @param {string} name */
export const parentOf = (name) => name.slice(0, Math.max(0, name.lastIndexOf('/')));
/** @param {string} name */
export const baseName = (name) => name.slice(name.lastIndexOf('/') + 1);
/** The folders above a secret or folder, outermost first. @param {string} name */
export const ancestors = (name) => name.split('/').slice(0, -1).map((_, at, names) => names.slice(0, at + 1).join('/'));
/** @param {string} typed */
export const cleanPath = (typed) => typed.trim().replace(/^\/|\/$/g, '');
/** @param {string} path */
export const isFolderPath = (path) => path.split('/').every((name) => !['', '.', '..'].includes(name));

/** The ID of a variable can contain segments that the path of a folder cannot. @param {string} path */
export const folderLink = (path) => (isFolderPath(path) ? link('folder', path) : link('secrets', '', { under: path }));
/** @param {string} name */
export const crumbsAbove = (name) => [['Secrets', link('secrets')], ...ancestors(name).map((path) => [baseName(path), folderLink(path)])];

/** The browser would resolve `..` before the server could reject it. @param {string} route @param {string} path */
export function folderRoute(route, path) {
  if (!isFolderPath(path)) throw formError(`"${path}" is not a valid folder. Enter a path such as shop/dev, without empty, "." or ".." segments.`);
  return `/${route}/${part(account.value)}/${part(path)}`;
}

/** @param {string} path @param {import('./api.js').Options} [options] @returns {Promise<Folder>} */
export const getFolder = async (path, options) => get(folderRoute('folders', path), options);

/** Call it before a dry run, or every incomplete path would leave a failure in the audit trail. @param {string} path @param {AbortSignal} abort */
export async function requireWriteAccess(path, abort) {
  const folder = await getFolder(path, { signal: abort });
  if (!folder.can_create && !folder.keys.some((key) => key.can_update)) throw formError(`You need write access to ${path}/ to add secrets to it.`);
}

/** The names of the direct subfolders that lead to the user's permits. They may be empty. @param {string} path */
export function permittedBelow(path) {
  const prefix = join(path, '');
  return (session.value?.folders ?? []).flatMap((one) => (one.path.startsWith(prefix) ? one.path.slice(prefix.length).split('/', 1) : []));
}

/** The paths of a folder and its siblings, sorted. @param {string} path @param {AbortSignal} abort */
export async function findSiblings(path, abort) {
  const parent = parentOf(path);
  const names = parent ? (await getFolder(parent, { query: { limit: 1 }, signal: abort })).folders : await topFolders(abort);
  return [...new Set([path, ...names.map((name) => join(parent, name))])].filter(isFolderPath).toSorted();
}

/** @param {AbortSignal} abort */
async function topFolders(abort) {
  /** @type {Counts} */
  const { branches } = await get(`/resources/${part(account.value)}/variable`, { query: { count: 'true', branches: 'true' }, signal: abort });
  return [...branches.map(({ name }) => name), ...permittedBelow('')];
}

/** @param {string} path @param {FolderChange} json @returns {Promise<FolderChangeResult & {index: number}>} */
export async function changeFolder(path, json) {
  try {
    const response = await send(folderRoute('folders', path), { method: 'POST', json });
    return { ...(await response.json()), index: undoIndex(response) };
  } finally {
    changes.policy.value += 1;
    changes.values.value += 1;
  }
}

/** @param {Uint8Array | string} content */
export function toBase64(content) {
  const bytes = typeof content === 'string' ? new TextEncoder().encode(content) : content;
  let binary = '';
  for (let at = 0; at < bytes.length; at += 8192) binary += String.fromCharCode(...bytes.subarray(at, at + 8192));
  return btoa(binary);
}

/** Stores a first value, and creates its secret if necessary. @param {string} name @param {Uint8Array | string} value */
export function storeValue(name, value, description = '') {
  const key = baseName(name);
  return changeFolder(parentOf(name), { values: { [key]: toBase64(value) }, base64: true, descriptions: description ? { [key]: description } : undefined });
}

/** Such as "Imported 3 secrets; 1 unchanged." @param {string} verb @param {FolderChangeResult} result */
export function summarize(verb, { keys }, where = '') {
  const count = (/** @type {string[]} */ ...actions) => keys.filter(({ action }) => actions.includes(action)).length;
  const others = [count('unchanged') && `${count('unchanged')} unchanged`, count('skipped') && `kept ${counted(count('skipped'), 'existing value')}`];
  return `${[`${verb} ${counted(count('added', 'changed', 'deleted'), 'secret')}${where}`, ...others.filter(Boolean)].join('; ')}.`;
}
