// Building blocks of forms.

import { Refusal, get, part, useLoaded } from './api.js';
import { Dialog } from './dialog.js';
import { Result, split } from './parts.js';
import { account, stage } from './session.js';
import { h, html, signal, useEffect, useState } from './ui.js';

/** @typedef {import('./ui.js').Children} Children */

const TYPING_PAUSE_MS = 300;
const SUGGESTIONS_MAX = 6;

/** In memory only, because a draft can contain secrets. */
const drafts = signal(/** @type {Map<string, object>} */ (new Map()));
let lastId = 0;

addEventListener('beforeunload', (event) => {
  if (stage.value !== 'starting' && drafts.value.size > 0) event.preventDefault();
});

/**
 * The fields of a form. They survive navigation and closed dialogs until they are discarded.
 * @template {object} T
 * @param {string} key @param {T} initial
 * @returns {[draft: T, update: (fields: Partial<T>) => void, discard: () => void]}
 */
export function useDraft(key, initial) {
  return [
    { ...initial, ...drafts.value.get(key) },
    (fields) => (drafts.value = new Map(drafts.value).set(key, { ...drafts.value.get(key), ...fields })),
    () => (drafts.value = new Map([...drafts.value].filter(([other]) => other !== key))),
  ];
}

/** Follows `text` once it has stopped changing. @param {string} text */
export function useDebounced(text) {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(setSettled, TYPING_PAUSE_MS, text);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}

export const useId = () => useState(() => `field-${++lastId}`)[0];

/** An error to throw from an action when the input is not acceptable. @param {string} message */
export const formError = (message) => new Refusal(422, 'form', message, '');

/**
 * A labeled input; a select if it has `options` (labels by value), or a text area if it has `rows`. Further props become attributes.
 * @param {{label: string, value: string, onChange: (value: string) => void, hint?: Children, options?: Record<string, string>,
 *   children?: Children, [attribute: string]: unknown}} props
 */
export function Field({ label, value, onChange, hint, options, children, ...attributes }) {
  const id = useId();
  const onInput = (/** @type {FieldEvent} */ event) => onChange(event.target.value);
  const props = { id, value, onInput, 'aria-describedby': hint ? `${id}-hint` : undefined, ...attributes };
  return html`<div class="field">
    <label for=${id}>${label}</label>
    ${options
      ? html`<select ...${props}>${Object.entries(options).map(([key, text]) => html`<option value=${key}>${text}</option>`)}</select>`
      : html`<${attributes.rows ? 'textarea' : 'input'} autocomplete="off" autocapitalize="none" spellcheck=${false} ...${props} />`}
    ${children} ${hint && html`<p id="${id}-hint" class="hint">${hint}</p>`}
  </div>`;
}

/**
 * Submits its form. While it is not ready, it stays focusable but does nothing.
 * @param {{action: import('./api.js').Action, text: string, isReady?: boolean, isDanger?: boolean}} props
 */
export function Submit({ action, text, isReady = true, isDanger }) {
  const isBlocked = action.isBusy || !isReady;
  const [wasEarly, setEarly] = useState(false);
  const note = wasEarly && 'Not submitted yet. Review the form and its preview, and then submit it again.';
  /** @param {Event & {currentTarget: HTMLButtonElement}} event */
  function check(event) {
    if (isBlocked) event.preventDefault();
    setEarly(!isReady && !action.isBusy && Boolean(event.currentTarget.form?.reportValidity()));
  }
  return html`<button class=${isDanger ? 'main danger' : 'main'} aria-disabled=${isBlocked ? 'true' : undefined}
    onClick=${check}>${text}</button>${note && html` <span class="soft" role="status">${note}</span>`}`;
}

/**
 * A dialog with a form. It runs `submit` in `action`, closes on success, and shows the error otherwise.
 * @param {Parameters<typeof Submit>[0] & {title: string, staysOpen?: boolean, footer?: Children,
 *   submit: () => Promise<string | void>, close: () => void, children?: Children}} props
 */
export function FormDialog({ title, staysOpen, footer, submit, close, children, ...button }) {
  /** @param {SubmitEvent} event */
  function onSubmit(event) {
    event.preventDefault();
    void button.action.run(async () => {
      const message = await submit();
      if (!staysOpen) close();
      return message;
    });
  }
  // Closing the dialog during a request would hide its failure.
  const cancel = () => button.action.isBusy || close();
  return h(
    Dialog,
    { label: title, close: cancel, isLarge: true },
    html`<h2>${title}</h2>
      <form class="form" onSubmit=${onSubmit}>
        ${children} ${button.action.error && h(Result, { of: button.action })}
        <p class="buttons">${h(Submit, button)}<button type="button" onClick=${cancel}>Cancel</button></p>
      </form>
      ${footer && html`<div class="dialog-footer">${footer}</div>`}`,
  );
}

/** @typedef {{text: string, id: string}} Picked `id` is `kind:identifier`, or empty while the text identifies nothing */

/** @type {Picked} */
export const NOTHING_PICKED = { text: '', id: '' };

/**
 * A field that suggests resources. An unambiguous name needs no further click, and `kind:name` selects one that the user cannot view.
 * @param {{label: string, kinds: string[], value: Picked, onChange: (value: Picked) => void, required?: boolean}} props
 */
export function Picker({ label, kinds, value, onChange, required = true }) {
  const text = useDebounced(value.text);
  const typedKind = kinds.find((kind) => text.startsWith(`${kind}:`));
  const name = typedKind ? text.slice(typedKind.length + 1) : text;
  const found = useLoaded(text, async (signal) => {
    const query = { words: name, limit: 50 };
    /** @type {Resource[][]} */
    const lists = await Promise.all((typedKind ? [typedKind] : kinds).map((kind) => get(`/resources/${part(account.value)}/${kind}`, { query, signal })));
    return { text, ids: lists.flat().map((resource) => split(resource.id)) };
  });
  const ids = found.data?.ids ?? [];
  const exact = ids.filter((id) => id[1] === name);
  const isCurrent = found.data?.text === value.text && text === value.text;
  const match = !isCurrent ? '' : exact.length === 1 ? exact[0].join(':') : typedKind && name ? text : '';
  useEffect(() => {
    if (match && !value.id) onChange({ text, id: match });
  }, [match, value.id]);

  const suggestions = [...new Set([...exact, ...ids])].slice(0, SUGGESTIONS_MAX).map(([kind, identifier]) => {
    const id = `${kind}:${identifier}`;
    return html`<li key=${id}>
      <button type="button" class="small" aria-pressed=${id === value.id ? 'true' : 'false'} onClick=${() => onChange({ text: identifier, id })}>
        ${kinds.length > 1 && html`<span class="soft">${kind}</span> `}${identifier}
      </button>
    </li>`;
  });
  const isUnknown = isCurrent && !ids.length && !value.id;
  const unknown = isUnknown && `No matches. To select one that you cannot view, enter its ID, such as ${kinds[0]}:${name || 'NAME'}.`;
  const hint = found.error?.message || unknown || (ids.length > SUGGESTIONS_MAX && 'More matches are available. Type a name to narrow the list.');
  return h(
    Field,
    { label, required, hint, value: value.text, placeholder: 'Type to search', onChange: (typed) => onChange({ text: typed, id: '' }) },
    html`<ul class="suggestions" aria-label="Suggestions">${suggestions}</ul>`,
  );
}

/** Saves a file. @param {string} name @param {BlobPart} content */
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(URL.revokeObjectURL, 10_000, href);
}
