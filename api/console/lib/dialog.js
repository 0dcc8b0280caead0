// Dialogs for pages.

import { Dialog } from './layout.js';
import { h, html, useState } from './ui.js';

export { Dialog };

/**
 * Asks for a name before something is done that cannot be undone.
 * @param {{title: string, name: string, text: string, confirm: () => void, close: () => void, children?: import('./ui.js').Children}} props
 */
export function Confirm({ title, name, text, confirm, close, children }) {
  const [typed, setTyped] = useState('');
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    close();
    confirm();
  }
  return h(
    Dialog,
    { label: title, close },
    html`<h2>${title}</h2>
      <p>${children}</p>
      <form onSubmit=${submit}>
        <label>Type <code>${name}</code> to confirm
          <input autocomplete="off" spellcheck=${false} onInput=${(/** @type {FieldEvent} */ event) => setTyped(event.target.value)} />
        </label>
        <p class="buttons"><button class="main danger" disabled=${typed.trim() !== name}>${text}</button><button type="button" onClick=${close}>Cancel</button></p>
      </form>`,
  );
}
