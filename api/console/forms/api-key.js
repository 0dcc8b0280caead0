// Shows a new API key, and rotates the key of a user or host.

import { part, send, useAction } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { FormDialog } from '../lib/form.js';
import { CodeBlock, split } from '../lib/parts.js';
import { account } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { useReauthentication } from './reauthentication.js';

/** @param {{apiKey: string}} props */
export function ApiKey({ apiKey }) {
  return html`<p class="callout warn">Copy this API key now and store it securely. It will not be shown again.</p>
    ${h(CodeBlock, { text: apiKey, label: 'API key' })}`;
}

/** Only its button closes it, so that a stray click does not lose the key. @param {{id: string, apiKey: string, close: () => void}} props */
function ApiKeyDialog({ id, apiKey, close }) {
  const [kind, name] = split(id);
  return h(Dialog, { label: 'New API key', isLarge: true }, html`<h2>New API key for ${name}</h2>
    ${h(ApiKey, { apiKey })}
    ${kind === 'user' && html`<p>If password login is enabled, the user can log in with this key and set a password on the Account page.</p>`}
    <p class="buttons"><button type="button" class="main" onClick=${close}>Done</button></p>`);
}

/** @param {{id: string, close: () => void}} props */
export function RotateApiKey({ id, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  const [apiKey, setApiKey] = useState('');
  if (apiKey) return h(ApiKeyDialog, { id, apiKey, close });
  async function submit() {
    const options = { method: 'PUT', query: { role: id }, ...(await reauthentication.confirm()) };
    setApiKey(await (await send(`/authn/${part(account.value)}/api_key`, options)).text());
  }
  return h(
    FormDialog,
    { title: 'Rotate API key', text: 'Rotate', isDanger: true, staysOpen: true, action, submit, close },
    html`<p>The current API key of <code>${split(id)[1]}</code> stops working immediately. Update every client that uses it.</p>`,
    reauthentication.field,
  );
}
