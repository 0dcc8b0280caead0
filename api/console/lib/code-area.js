// A text area with line numbers and YAML highlighting. The browser does all editing; the colors are a layer behind its transparent
// text. Only the visible lines are drawn, so highlighting does not slow down as the text grows.

import { html, useLayoutEffect, useMemo, useState } from './ui.js';

/** In pixels, as in app.css. */
const LINE_HEIGHT = 20;
/** Enough for the `max-height` in app.css. */
const VISIBLE_LINES = 52;
const HIGHLIGHTED_LENGTH_MAX = 1000;

/** One group for each of `CLASSES` after the first: comment, string, tag or anchor, key. */
const TOKEN = /(?<!\S)(#.*)|(?<![^\s[{,])(?:("(?:[^"\\]|\\.)*"|'[^']*')|([!&*][\w-]+)|([\w./-]+(?=:(?:\s|$))))/;
const CLASSES = [undefined, 'soft', 'good', 'yaml-tag', 'warn'];

/** @param {string} line */
function highlight(line) {
  if (line.length > HIGHLIGHTED_LENGTH_MAX) return line;
  return line.split(TOKEN).map((text, at) => text && html`<span class=${CLASSES[at % CLASSES.length]}>${text}</span>`);
}

/** @param {HTMLTextAreaElement} area @param {number} line */
function scrollToLine(area, line) {
  area.scrollTo(0, line * LINE_HEIGHT - area.clientHeight / 2);
}

/** @param {HTMLTextAreaElement} area @param {number} line */
function selectLine(area, line) {
  const lines = area.value.split('\n');
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  area.focus();
  scrollToLine(area, line);
}

/**
 * @param {{label: string, value: string, onChange: (text: string) => void, area: {current: HTMLTextAreaElement | null},
 *   placeholder: string, isReadOnly: boolean, error?: {line?: number | null, message: string}}} props
 */
export function CodeArea({ label, value, onChange, area, placeholder, isReadOnly, error }) {
  const lines = useMemo(() => value.split(/\r\n?|\n/), [value]);
  const [scroll, setScroll] = useState({ left: 0, top: 0 });
  const first = Math.max(0, Math.floor(scroll.top / LINE_HEIGHT) - 1);
  // The parser reports an error at the end of the text one line after the last.
  const errorLine = Math.min(error?.line ?? 0, lines.length);
  useLayoutEffect(() => {
    if (errorLine && area.current) scrollToLine(area.current, errorLine);
  }, [error]);

  const rows = lines.slice(first, first + VISIBLE_LINES).map((line, at) => {
    const number = first + at + 1;
    const message = number === errorLine ? error?.message.split('\n')[0] : undefined;
    return html`<div key=${number} data-line=${number} data-error=${message}>${highlight(line)}</div>`;
  });
  return html`<div class="code-area">
      <div aria-hidden="true" style=${{ top: `${first * LINE_HEIGHT - scroll.top}px`, textIndent: `${-scroll.left}px` }}>${rows}</div>
      <textarea ref=${area} rows="18" wrap="off" required autocapitalize="none" spellcheck=${false} aria-label=${label}
        aria-invalid=${error && 'true'} aria-describedby=${error && 'code-error'} placeholder=${placeholder} readOnly=${isReadOnly}
        value=${value} onInput=${(/** @type {FieldEvent} */ { target }) => onChange(target.value)}
        onScroll=${(/** @type {FieldEvent} */ { target }) => setScroll({ left: target.scrollLeft, top: target.scrollTop })}></textarea>
    </div>
    ${error &&
    html`<div class="trouble" role="alert">
      <p id="code-error">${errorLine > 0 && html`<strong>Line ${errorLine}: </strong>`}${error.message}</p>
      ${errorLine > 0 &&
      html`<button type="button" class="small" onClick=${() => area.current && selectLine(area.current, errorLine)}>Go to line ${errorLine}</button>`}
    </div>`}`;
}
