// Sets the first password of an invited user. It needs no session.

import { go, link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { Field, formError } from '../lib/form.js';
import { writesRefused } from '../lib/health.js';
import { Result } from '../lib/parts.js';
import { HEADERS, ROOT, goToVoters, logIn, session, ways } from '../lib/session.js';
import { h, html, useEffect, useState } from '../lib/ui.js';
import { RULES } from './account.js';

const INVALID = 'This invitation is incomplete, has expired, or has been used. If you have not set a password yet, ask an administrator for a new one.';

/** Only for display; the server verifies the invitation. @param {string} invitation */
function nameIn(invitation) {
  try {
    const bytes = Uint8Array.from(atob(invitation.split('.')[0].replaceAll('-', '+').replaceAll('_', '/')), (one) => one.charCodeAt(0));
    return String(JSON.parse(new TextDecoder().decode(bytes)).role).split(':').slice(2).join(':');
  } catch {
    return '';
  }
}

/** @param {string} invitation @param {string} password @returns {Promise<string>} the login */
async function accept(invitation, password) {
  const request = { method: 'POST', headers: { ...HEADERS, 'Content-Type': 'application/json' }, body: JSON.stringify({ invitation, password }) };
  const response = await fetch(`${ROOT}invitation`, request).catch(() => null);
  if (!response) throw formError('The server cannot be reached.');
  const json = await response.json().catch(() => ({}));
  if (response.ok) return json.login;
  if (response.status === 401) throw formError(INVALID);
  if (response.status === 422) throw formError(`The password does not meet the requirements. ${RULES}`);
  throw formError(json.error?.message ?? response.headers.get('x-conclave-reason') ?? `The server returned HTTP ${response.status}.`);
}

/** @param {PageProps} props */
export function Invitation({ address: { rest: invitation } }) {
  const action = useAction();
  const [password, setPassword] = useState('');
  const [repeated, setRepeated] = useState('');
  const name = nameIn(invitation);
  const refused = writesRefused();
  useEffect(goToVoters, []);
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      if (password !== repeated) throw formError('The passwords do not match.');
      const login = await accept(invitation, password);
      if (!ways.value.some((way) => way.type === 'password')) {
        return 'Password set. It works only on the command line, because this console accepts only LDAP or single sign-on.';
      }
      if (session.value) return `Password set. You can now log in as ${login}.`;
      await logIn({ login, password });
      return go(link('overview'), true);
    });
  }
  const secret = { type: 'password', required: true, autocomplete: 'new-password' };
  return html`<div class="log-in">
    <h1 tabindex="-1">Set your password</h1>
    ${!name && html`<p class="trouble" role="alert">${INVALID}</p>`}
    ${refused && html`<p>${refused}</p>`}
    ${name && !refused && !action.said && html`<form class="form" onSubmit=${submit}>
      ${h(Field, { label: 'Username', value: name, onChange: () => {}, readonly: true, autocomplete: 'username' })}
      ${h(Field, { label: 'New password', hint: RULES, value: password, onChange: setPassword, ...secret })}
      ${h(Field, { label: 'Repeat password', value: repeated, onChange: setRepeated, ...secret })}
      <button class="main" aria-disabled=${action.isBusy ? 'true' : undefined}>Set password</button>
    </form>`}
    ${h(Result, { of: action })}
  </div>`;
}
