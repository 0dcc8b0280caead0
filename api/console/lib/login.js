// The login form, the logout button and the warning before a session expires.

import { address } from './address.js';
import { Dialog } from './layout.js';
import { account, endsSoon, goTo, logIn, logOut, session, stay, trouble, ways } from './session.js';
import { h, html, useLayoutEffect, useRef, useState } from './ui.js';

/** @param {{isCover?: boolean}} props */
export function LogIn({ isCover = false }) {
  const [isBusy, setBusy] = useState(false);
  const [service, setService] = useState('');
  const name = /** @type {{current: HTMLInputElement | null}} */ (useRef(null));
  const password = /** @type {{current: HTMLInputElement | null}} */ (useRef(null));
  useLayoutEffect(() => name.current?.focus(), []);

  const byPassword = ways.value.filter((way) => way.type !== 'oidc');
  const byProvider = ways.value.flatMap((way) => (way.type === 'oidc' ? [way] : []));
  /** @param {Way} way */
  const keyOf = (way) => (way.type === 'ldap' ? way.service : '');
  const chosen = byPassword.find((way) => keyOf(way) === service) ?? byPassword[0];

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault();
    if (!name.current || !password.current || isBusy) return;
    const proof = { login: name.current.value.trim(), password: password.current.value };
    password.current.value = '';
    setBusy(true);
    await logIn(chosen.type === 'ldap' ? { ...proof, service: chosen.service } : proof);
    setBusy(false);
    password.current?.focus();
  }

  return html`<div class="log-in">
    <h1 id="log-in" tabindex="-1">${isCover ? 'Your session has expired' : 'Log in'}</h1>
    <p class="soft">
      ${isCover ? 'Log in again to continue. Your changes are kept.' : html`Account: <strong>${account}</strong>`}
    </p>
    ${!isCover && address.value.query.has('via') && html`<p>The previous server is read-only. Log in here to continue.</p>`}
    ${trouble.value && html`<p class="trouble" role="alert">${trouble}</p>`}
    ${chosen &&
    html`<form onSubmit=${submit}>
      ${byPassword.length > 1 &&
      html`<label>
        Login method
        <select value=${keyOf(chosen)} onChange=${(/** @type {any} */ event) => setService(event.target.value)}>
          ${byPassword.map((way) => html`<option value=${keyOf(way)}>${way.type === 'ldap' ? `LDAP (${way.service})` : 'Conclave'}</option>`)}
        </select>
      </label>`}
      <label>
        Username
        <input ref=${name} name="login" required autocomplete="username" autocapitalize="none" spellcheck=${false} defaultValue=${session.value?.login ?? ''} />
      </label>
      <label>
        ${chosen.type === 'ldap' ? `Password (${chosen.service})` : 'Password or API key'}
        <input ref=${password} name="password" type="password" autofocus=${isCover} required autocomplete="current-password" />
      </label>
      <button class="main" aria-disabled=${isBusy ? 'true' : 'false'}>${isBusy ? 'Logging in…' : 'Log in'}</button>
    </form>`}
    ${byProvider.map((way) => html`<button type="button" onClick=${() => goTo(way.service)}>${way.name}</button>`)}
    ${!ways.value.length && html`<p>No login methods are available for the console. Use the command line instead: <code>conclave login</code></p>`}
  </div>`;
}

export function LogOut() {
  const [failure, setFailure] = useState('');
  return html`<button type="button" onClick=${async () => setFailure(await logOut())}>Log out</button>
    ${failure &&
    h(
      Dialog,
      { label: 'Logout failed', close: () => setFailure('') },
      html`<h2>You are still logged in</h2>
        <p>${failure}</p>
        <p>Your session will expire after a period of inactivity. If this is a shared computer, close the browser.</p>
        <button type="button" onClick=${() => setFailure('')}>Close</button>`,
    )}`;
}

export function EndsSoon() {
  const minutes = Math.max(1, Math.round(endsSoon.value / 60));
  return h(
    Dialog,
    { label: 'Your session expires soon', close: stay },
    html`<h2>Your session expires in ${minutes === 1 ? 'a minute' : `${minutes} minutes`}</h2>
      <button type="button" class="main" onClick=${stay}>Stay logged in</button>`,
  );
}
