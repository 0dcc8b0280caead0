// Secret values on a page. They are fetched only on request, because each read is audited, and they do not stay.

import { asRefusal } from './api.js';
import { Icon, counted, soft } from './parts.js';
import { readText } from './secrets.js';
import { stage } from './session.js';
import { h, html, useLayoutEffect, useState } from './ui.js';

const SHOWN_MS = 30_000;
const CONCURRENT_READS = 8;

/**
 * Values are hidden after a time, when the tab is left, when the session ends, and when `scope` changes.
 * @template T
 * @param {unknown} scope @returns {[T[], (change: (values: T[]) => T[]) => void]}
 */
export function useRevealed(scope) {
  const [revealed, setRevealed] = useState({ scope, values: /** @type {T[]} */ ([]) });
  /** @param {(values: T[]) => T[]} change */
  const update = (change) => setRevealed((old) => ({ scope, values: change(old.scope === scope ? old.values : []) }));
  const isOver = stage.value !== 'in' || revealed.scope !== scope;
  useLayoutEffect(() => {
    if (!revealed.values.length) return undefined;
    const hide = () => update(() => []);
    const timer = setTimeout(hide, isOver || document.hidden ? 0 : SHOWN_MS);
    document.addEventListener('visibilitychange', hide);
    return () => {
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', hide);
    };
  }, [revealed, isOver]);
  return [isOver ? [] : revealed.values, update];
}

/** The current values of several secrets, by name. @param {unknown} scope changes when they may be outdated */
export function useValues(scope) {
  /** @type {ReturnType<typeof useRevealed<[string, string | number]>>} */
  const [entries, update] = useRevealed(scope);
  const [error, setError] = useState(/** @type {import('./api.js').Refusal | undefined} */ (undefined));
  const values = new Map(entries);
  const isShown = (/** @type {string[]} */ names) => names.length > 0 && names.every((name) => values.has(name));
  /** @param {string} name */
  async function reveal(name) {
    const value = await readText(name, 0);
    update((old) => [...old, [name, value]]);
  }
  /** @param {string[]} names */
  async function toggle(names) {
    setError(undefined);
    if (isShown(names)) return update((old) => old.filter(([name]) => !names.includes(name)));
    const pending = names.filter((name) => !values.has(name));
    try {
      while (pending.length) await Promise.all(pending.splice(0, CONCURRENT_READS).map(reveal));
    } catch (thrown) {
      setError(asRefusal(thrown));
    }
  }
  /** @param {string[]} names @param {string} label */
  function button(names, label) {
    const text = `${isShown(names) ? 'Hide' : 'Show'} ${label}`;
    return html`<button type="button" class="quiet" aria-label=${text} title=${text} onClick=${() => toggle(names)}>
      ${h(Icon, { name: isShown(names) ? 'hide' : 'eye' })}
    </button>`;
  }
  /** @param {string} name */
  function view(name) {
    const value = values.get(name);
    if (typeof value === 'number') return soft(`Binary (${counted(value, 'byte')})`);
    return value === '' ? soft('Empty') : value && html`<code class="revealed">${value}</code>`;
  }
  return { isShown, toggle, button, view, error };
}
