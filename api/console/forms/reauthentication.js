// Asks the user to authenticate again. The server returns a proof, which stays in memory.

import { useAction } from '../lib/api.js';
import { Field, FormDialog, formError } from '../lib/form.js';
import { Result } from '../lib/parts.js';
import { PROVIDER_CHANNEL, ask, look, session } from '../lib/session.js';
import { h, html, render, useEffect, useState } from '../lib/ui.js';

/** @typedef {{proof: string, expires_in: number}} IssuedProof */
/** @typedef {{headers: Record<string, string>, expiresIn: number}} Proof */

/** Concurrent requests share one dialog. @type {Promise<Proof> | undefined} */
let pending;

/** Opens a dialog above the page. Rejects if the user cancels it. */
export function askForProof() {
  pending ??= new Promise((resolve, reject) => {
    const container = document.body.appendChild(document.createElement('div'));
    function close() {
      render(null, container);
      container.remove();
      pending = undefined;
      reject(formError('This change requires you to confirm your identity.'));
    }
    render(h(ProofDialog, { resolve, close }), container);
  });
  return pending;
}

/** @param {{resolve: (proof: Proof) => void, close: () => void}} props */
function ProofDialog({ resolve, close }) {
  const action = useAction();
  const { field, confirm } = useReauthentication();
  return h(
    FormDialog,
    { title: 'Confirm your identity', text: 'Confirm', action, submit: () => confirm().then(resolve), close },
    html`<p>This change affects who can log in or get access.</p>`,
    field,
  );
}

/** @param {object} credentials @param {string} rejected the message for incorrect credentials */
async function authenticate(credentials, rejected = 'Authentication failed. Use the same account as for this session.') {
  const response = await ask('POST', { ...credentials, reauthenticate: true }).catch(() => null);
  if (!response) throw formError('The server cannot be reached.');
  if (response.status === 200) return response.json;
  // The session itself may have expired.
  void look().catch(() => null);
  if (response.status === 429) throw formError('Too many failed attempts. Try again in a minute.');
  throw formError([400, 401].includes(response.status) ? rejected : response.reason);
}

/** Returns the `field` to put into a form, and `confirm`, which resolves to the options for the protected request. */
export function useReauthentication(label = 'Your password') {
  const [method, service] = (session.value?.way ?? '').split('/');
  const [login, setLogin] = useState(session.value?.login ?? '');
  const [password, setPassword] = useState('');
  const [providerProof, setProviderProof] = useState(/** @type {IssuedProof | undefined} */ (undefined));
  const isOidc = method === 'authn-oidc';

  /** With `enroll`, it adds a second factor instead of returning a proof. */
  async function confirm(enroll = false) {
    const rejected = service ? 'Incorrect username or password.' : 'Incorrect password.';
    const issued = isOidc ? providerProof : await authenticate({ login, password, service, enroll: enroll || undefined }, rejected);
    if (!issued) throw formError('Select "Authenticate again" first.');
    return { headers: { 'X-Conclave-Reauthentication': issued.proof }, expiresIn: issued.expires_in };
  }

  const hint = `Enter your ${service ? 'directory password' : 'password'} to confirm your identity.${service ? '' : ' If you have none, enter your API key.'}`;
  // Without a username field, password managers would fill in the preceding field.
  const username = service
    ? h(Field, { label: 'Your username', value: login, onChange: setLogin, required: true, autocomplete: 'username' })
    : html`<div hidden><input autocomplete="username" value=${login} readonly /></div>`;
  const field = isOidc
    ? h(ProviderButton, { service, proof: providerProof, setProof: setProviderProof })
    : html`${username}
      ${h(Field, { label, hint, type: 'password', value: password, onChange: setPassword, required: true, autocomplete: 'current-password' })}`;
  return { field, confirm };
}

/**
 * Opens the provider in another tab, so that the form is kept.
 * @param {{service: string, proof?: IssuedProof, setProof: (proof?: IssuedProof) => void}} props
 */
function ProviderButton({ service, proof, setProof }) {
  const starting = useAction();
  const finishing = useAction();
  const [url, setUrl] = useState('');
  useEffect(() => {
    if (!url) return undefined;
    const channel = new BroadcastChannel(PROVIDER_CHANNEL);
    channel.addEventListener('message', ({ data: { code, state, error } }) => {
      if (state !== new URL(url).searchParams.get('state')) return;
      channel.postMessage(state);
      setUrl('');
      void finishing.run(async () => {
        if (error) throw formError(`The identity provider returned an error: ${error}`);
        const result = await authenticate({ code, state });
        setProof(result);
        setTimeout(setProof, result.expires_in * 1000);
      });
    });
    open(url, '_blank', 'noopener');
    return () => channel.close();
  }, [url]);
  const start = () => starting.run(async () => setUrl((await authenticate({ start: service })).url));
  return html`<div class="field">
    <p><button type="button" onClick=${start}>Authenticate again</button></p>
    <p class="hint" role="status">${proof ? 'Identity confirmed.' : 'Confirm your identity with your identity provider, which opens in a new tab.'}</p>
    ${[starting, finishing].map((action) => action.error && h(Result, { of: action }))}
  </div>`;
}
