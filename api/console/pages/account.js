// The user's own login, groups, password and second factors. It requires no privileges.

import { Factors } from '../forms/factors.js';
import { useReauthentication } from '../forms/reauthentication.js';
import { part, send, useAction } from '../lib/api.js';
import { Field, Submit, formError } from '../lib/form.js';
import { useSessionDetails } from '../lib/identity.js';
import { Card, EmptyState, Icon, PageHeader, Result, shown, split } from '../lib/parts.js';
import { account, replaceSession, session } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';

export const RULES = 'Use 12 to 128 characters, with at least 2 uppercase letters, 2 lowercase letters, 1 digit and 1 special character.';

export function Account() {
  const { login, way, role = '' } = session.value ?? {};
  const action = useAction();
  const [changeCount, setChangeCount] = useState(0);
  const groups = shown({
    from: useSessionDetails(),
    show: ({ groups: ids }) => (ids.length
      ? html`<ul class="list">${ids.map((id) => html`<li>${h(Icon, { name: 'users' })} ${split(id)[1]}</li>`)}</ul>`
      : h(EmptyState, { icon: 'users', title: 'You are not a member of any group.' })),
  });
  const password = way === 'password'
    ? h(PasswordForm, { key: changeCount, action, clear: () => setChangeCount(changeCount + 1) })
    : html`<p>Your identity provider manages your password. Change it there.</p>`;
  return html`${h(PageHeader, { title: 'Account', description: 'Your profile, groups and password.' })}
    <div class="form-layout">
      <div>
        ${h(Card, { title: 'Profile' }, html`<dl class="facts">
          <dt>Username</dt><dd>${login}</dd><dt>Role ID</dt><dd>${role}</dd><dt>Login method</dt><dd>${way}</dd>
        </dl>`)}
        ${h(Card, { title: 'Your groups' }, groups)}
        ${split(role)[0] === 'user' && h(Factors, { name: split(role)[1], isOwn: true })}
      </div>
      ${split(role)[0] === 'user' && h(Card, { title: 'Password' }, html`<div class="form">${password}${h(Result, { of: action })}</div>`)}
    </div>`;
}

/** @param {{action: import('../lib/api.js').Action, clear: () => void}} props */
function PasswordForm({ action, clear }) {
  const reauthentication = useReauthentication('Current password');
  const [password, setPassword] = useState('');
  const [isVisible, setVisible] = useState(false);
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      const options = { method: 'PUT', body: password, ...(await reauthentication.confirm()) };
      await replaceSession(() => send(`/authn/${part(account.value)}/password`, options), password).catch((error) => {
        throw error.status === 422 ? formError(`The new password does not meet the requirements. ${RULES}`) : error;
      });
      clear();
      return 'Password changed. Your other console sessions have been logged out.';
    });
  }
  const type = isVisible ? 'text' : 'password';
  return html`<form class="form" onSubmit=${submit}>
    ${reauthentication.field}
    ${h(Field, { label: 'New password', hint: RULES, type, value: password, onChange: setPassword, required: true, autocomplete: 'new-password' })}
    <p class="buttons">
      ${h(Submit, { action, text: 'Change password' })}
      <button type="button" onClick=${() => setVisible(!isVisible)}>${isVisible ? 'Hide' : 'Show'} new password</button>
    </p>
  </form>`;
}
