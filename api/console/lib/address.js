// The page and its filters stand in the fragment, so links survive log-in and the server never sees them.

import { signal } from './ui.js';

/** @typedef {{page: string, rest: string, query: URLSearchParams}} Address */
/** @typedef {Record<string, string | string[] | number | undefined>} Query */

/** @returns {Address} */
function read() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split(/\?(.*)/s);
  const [page, ...rest] = path.split('/');
  let id = rest.join('/');
  try {
    id = rest.map(decodeURIComponent).join('/');
  } catch {
    // Typed by hand: taken as it is.
  }
  return { page: page || 'overview', rest: id, query: new URLSearchParams(query) };
}

export const address = signal(read());

addEventListener('hashchange', () => {
  address.value = read();
});

/** Empty values are left out, and an array repeats its name. @param {Query} query */
export function queryString(query) {
  const pairs = Object.entries(query).flatMap(([name, values]) => [values ?? []].flat().map((value) => [name, String(value)]));
  const text = String(new URLSearchParams(pairs.filter(([, value]) => value)));
  return text && `?${text}`;
}

/** @param {string} page @param {string} [rest] @param {Query} [query] zero is left out, too */
export function link(page, rest = '', query = {}) {
  const path = rest && `/${rest.split('/').map(encodeURIComponent).join('/')}`;
  return `#/${page}${path}${queryString(Object.fromEntries(Object.entries(query).filter(([, value]) => value)))}`;
}

/** @param {string} to @param {boolean} [isSameStep] leaves no step in the history */
export function go(to, isSameStep = false) {
  if (isSameStep) {
    history.replaceState(null, '', to);
    address.value = read();
  } else {
    location.hash = to;
  }
}
