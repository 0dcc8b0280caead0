// Lists the second factors of a user. Users change their own, and an administrator can reset all of them.

import { part, get, send, useAction, useLoaded } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { FormDialog } from '../lib/form.js';
import { writesRefused } from '../lib/health.js';
import { Card, Time, shown, table } from '../lib/parts.js';
import { account, look, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { useReauthentication } from './reauthentication.js';

/** @typedef {{id: string, kind: string, name: string, created_at: string}} Factor */

/** @param {{name: string, isOwn?: boolean, canReset?: unknown}} props */
export function Factors({ name, isOwn, canReset }) {
  const path = `/factors/${part(account.value)}/${part(name)}`;
  const found = useLoaded(path, (signal) => get(path, { signal }));
  const [change, setChange] = useState({ text: '', id: '', label: '' });
  /** @param {string} text */
  const offer = (text, id = '', label = '') => html`<button type="button" onClick=${() => setChange({ text, id, label })}>${text}</button>`;
  /** @param {Factor} one */
  const cells = (one) => [one.name, one.kind === 'totp' ? 'Authenticator app' : 'Passkey', h(Time, { at: one.created_at }), isOwn && offer('Remove', one.id, one.name)];
  /** @param {{required: boolean, factors: Factor[]}} list */
  const show = ({ required, factors }) => (factors.length
    ? table('Second factors', ['Name', 'Type', 'Added', ...(isOwn ? ['Action'] : [])], factors, (one) => cells(one).filter((cell) => cell !== undefined))
    : html`<p>No second factor is enrolled${required ? ', but one is required' : ''}.</p>`);
  const canAdd = isOwn && !session.value?.way.startsWith('authn-oidc');
  const actions = canAdd ? offer('Add factor') : canReset && found.data?.required && offer('Reset factors');
  function close() {
    setChange({ text: '', id: '', label: '' });
    found.again();
  }
  return h(Card, { title: 'Second factors', actions }, shown({ from: found, show }), change.text && h(Change, { ...change, path, close }));
}

/** @param {{text: string, id: string, label: string, path: string, close: () => void}} props */
function Change({ text, id, label, path, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  const adds = text === 'Add factor';
  async function submit() {
    const proof = await reauthentication.confirm(adds);
    if (adds) return;
    await send(path, { method: 'DELETE', query: { factor: id || undefined }, ...proof });
    void look();
  }
  const refused = adds && writesRefused();
  if (refused) return h(Dialog, { label: text, close }, html`<h2>${text}</h2><p>${refused}</p><button type="button" onClick=${close}>Cancel</button>`);
  const effect = id ? `Removing the factor "${label}" logs you out everywhere.` : "This ends the user's sessions. Anyone who knows the password can then enroll a new factor.";
  return h(FormDialog, { title: text, text: 'Continue', isDanger: !adds, action, submit, close }, !adds && html`<p>${effect}</p>`, reauthentication.field);
}
