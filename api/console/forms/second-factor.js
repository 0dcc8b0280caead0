// Asks for a second factor during a login or a reauthentication, or enrolls a new one.

import { useAction } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { Field, formError } from '../lib/form.js';
import { writesRefused } from '../lib/health.js';
import { CodeBlock, Result } from '../lib/parts.js';
import { goToVoters, session } from '../lib/session.js';
import { h, html, render, useState } from '../lib/ui.js';

/** @param {string} text */
const decode = (text) => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (one) => one.charCodeAt(0));
/** @param {ArrayBuffer} bytes */
const encode = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes))).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/** A new passkey is used once before it is enrolled. @param {PasskeyOptions} options @param {boolean} isNew */
async function callPasskey({ challenge, rp_id, user_id, user_name, credential_ids }, isNew) {
  const type = /** @type {const} */ ('public-key');
  const common = { challenge: decode(challenge), timeout: 110_000 };
  const known = credential_ids.map((id) => ({ type, id: decode(id) }));
  /** @type {any} */
  const made = isNew && await navigator.credentials.create({
    publicKey: {
      ...common,
      rp: { id: rp_id, name: 'Conclave' },
      user: { id: decode(user_id), name: user_name, displayName: user_name },
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type, alg })),
      excludeCredentials: known,
      // Without this, Android offers neither synced passkeys nor password managers.
      authenticatorSelection: { residentKey: 'preferred' },
    },
  });
  /** @type {any} */
  const { rawId, response } = await navigator.credentials.get({ publicKey: { ...common, rpId: rp_id, allowCredentials: made ? [{ type, id: made.rawId }] : known } });
  const [credential_id, client_data, authenticator_data, signature] = [rawId, response.clientDataJSON, response.authenticatorData, response.signature].map(encode);
  const registration = made ? { client_data: encode(made.response.clientDataJSON), attestation_object: encode(made.response.attestationObject) } : undefined;
  return { assertion: { credential_id, client_data, authenticator_data, signature }, registration };
}

/** @param {{modules: string}} props */
function QrCode({ modules }) {
  const rows = modules.trim().split('\n');
  const size = rows.length + 8;
  const path = rows.flatMap((row, y) => [...row].map((module, x) => (module === '1' ? `M${x + 4} ${y + 4}h1v1h-1z` : ''))).join('');
  return html`<svg role="img" aria-label="QR code" width=${size * 4} height=${size * 4} viewBox="0 0 ${size} ${size}" shape-rendering="crispEdges">
    <rect width=${size} height=${size} fill="#fff" /><path d=${path} fill="#000" /></svg>`;
}

/** @type {FactorDialog} */
export const askForFactor = (prompt, send) => new Promise((resolve) => {
  const container = document.body.appendChild(document.createElement('div'));
  /** @param {SessionResponse} response */
  function finish(response) {
    render(null, container);
    container.remove();
    resolve(response);
  }
  // A code and an enrollment are writes, so a read-only follower can check only an existing passkey.
  const offered = writesRefused() ? { ...prompt, accepts_totp: false, enrollment: null, passkey: prompt.enrollment ? null : prompt.passkey } : prompt;
  const needsVoters = prompt.accepts_totp && !offered.accepts_totp;
  render(h(SecondFactor, { prompt: offered, needsVoters, send, finish }), container);
  if (needsVoters && !offered.passkey) goToVoters();
});

/** @param {{prompt: FactorPrompt, needsVoters: boolean, send: Parameters<FactorDialog>[1], finish: (response: SessionResponse) => void}} props */
function SecondFactor({ prompt: { ticket, accepts_totp, passkey, enrollment }, needsVoters, send, finish }) {
  const action = useAction();
  const [code, setCode] = useState('');
  const [name, setName] = useState('');
  /** @param {() => Promise<object>} answer */
  const submit = (answer) => action.run(async () => {
    const fields = await answer().catch((error) => Promise.reject(formError(`The passkey was not used: ${error.message}`)));
    const response = await send({ ticket, name: name || undefined, ...fields });
    if (response.status === 200) return finish(response);
    throw formError(response.status === 401 && !response.json.error ? 'This login has expired. Cancel it, and start again.' : response.reason);
  });
  /** @param {SubmitEvent} event */
  function submitCode(event) {
    event.preventDefault();
    void submit(async () => ({ totp: code.replaceAll(' ', '') }));
  }
  // A browser looks for the passkeys of only one domain at a time.
  const former = !enrollment && passkey?.former_rp_id && `.${location.hostname}`.endsWith(`.${passkey.former_rp_id}`) && { ...passkey, rp_id: passkey.former_rp_id };
  const title = enrollment ? 'Add a second factor' : 'Second factor';
  const cancel = () => finish({ status: 0, json: {}, reason: 'No second factor was provided.' });
  return h(Dialog, { label: title, isLarge: true }, html`<h2>${title}</h2>
    <form class="form" onSubmit=${submitCode}>
      ${enrollment && html`<p>${session.value ? '' : 'Your administrator requires a second factor. '}Every login will require a factor, and your API key will not be accepted.
          A new authenticator app replaces the one that you have.</p>
        ${h(Field, { label: 'Device name (optional)', value: name, onChange: setName })}`}
      ${passkey && html`<p><button type="button" class="main" onClick=${() => submit(() => callPasskey(passkey, Boolean(enrollment)))}>${enrollment ? 'Add' : 'Use'} passkey</button></p>`}
      ${enrollment && html`<p>To use an authenticator app, scan this QR code, and enter the code that the app shows.</p>
        ${h(QrCode, { modules: enrollment.qr_code })} ${h(CodeBlock, { text: enrollment.uri, label: 'Setup URI' })}`}
      ${accepts_totp && h(Field, { label: 'Authenticator code', value: code, onChange: setCode, required: true, inputmode: 'numeric', autocomplete: 'one-time-code' })}
      ${needsVoters && html`<p>You cannot enter a code or add a factor here. ${writesRefused()}</p>`}
      ${action.error && h(Result, { of: action })}
      ${action.error && former && html`<p><button type="button" onClick=${() => submit(() => callPasskey(former, false))}>Use an older passkey</button></p>`}
      <p class="buttons">${accepts_totp && html`<button class=${passkey ? '' : 'main'}>Verify code</button>`}<button type="button" onClick=${cancel}>Cancel</button></p>
    </form>`);
}
