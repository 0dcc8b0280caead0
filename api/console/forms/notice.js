// The result of the last change, with the button that undoes it.

import { go } from '../lib/address.js';
import { get, part, useLoaded } from '../lib/api.js';
import { folderLink, notice } from '../lib/folders.js';
import { account } from '../lib/session.js';
import { h, html, useEffect, useRef, useState } from '../lib/ui.js';
import { UndoChange } from './undo.js';

/** @param {{path: string, undone?: () => void}} props `path`: the folder of the page, or a slash and the name of another page */
export function Notice({ path, undone }) {
  const own = notice.value?.path === path ? notice.value : undefined;
  const { text = '', warnings = [], index = 0 } = own ?? {};
  const [isUndoing, setUndoing] = useState(false);
  const message = useRef(/** @type {HTMLElement | null} */ (null));
  // A move leaves its notice for the next page.
  useEffect(() => () => void (notice.value?.path === path && (notice.value = undefined)), []);
  // The button that started such a change is usually gone, and the focus with it.
  useEffect(() => {
    if (own?.index === undefined) return undefined;
    const frame = requestAnimationFrame(() => message.current?.focus());
    return () => cancelAnimationFrame(frame);
  }, [own]);
  const { data: undoable } = useLoaded(String(index), async (signal) => {
    /** @type {{entries: UndoEntry[]}} */
    const { entries } = index ? await get(`/undo/${part(account.value)}`, { query: { before: index + 1, limit: 1 }, signal }) : { entries: [] };
    return entries[0]?.index;
  });
  /** @param {string} said */
  function report(said) {
    const origin = own?.origin ?? path;
    notice.value = { path: origin, text: said, index: 0 };
    if (origin !== path) go(folderLink(origin));
    undone?.();
  }
  return html`<div role="status">
      ${text &&
      html`<p ref=${message} tabindex="-1" class="callout good actions">
        ${text} ${index === undoable && html`<button type="button" class="small" onClick=${() => setUndoing(true)}>Undo</button>`}
      </p>`}
      ${warnings.map((warning) => html`<p class="callout warn">${warning}</p>`)}
    </div>
    ${isUndoing && h(UndoChange, { index, report, close: () => setUndoing(false) })}`;
}
