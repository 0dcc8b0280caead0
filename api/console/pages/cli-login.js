// Passes a login on to `conclave login --browser`, which listens on the user's own machine.

import { useReauthentication } from '../forms/reauthentication.js';
import { queryString } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { formError } from '../lib/form.js';
import { Card, PageHeader, Result } from '../lib/parts.js';
import { loginCode, session, waitingChallenge } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

/** What the command line prints too. @param {string} challenge */
function confirmationCode(challenge) {
  const bytes = [...atob(challenge.slice(0, 8).replaceAll('-', '+').replaceAll('_', '/'))].slice(0, 4);
  return bytes.map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join('').toUpperCase();
}

/** @param {PageProps} props */
export function CliLogin({ address }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  const [challenge, port] = [waitingChallenge(), Number(address.query.get('port'))];
  const header = h(PageHeader, { title: 'Log in on the command line' });
  if (!challenge || !Number.isInteger(port) || port < 1024 || port > 65535) {
    return html`${header}<p class="trouble" role="alert">This link is incomplete. Run <code>conclave login --browser</code> again.</p>`;
  }
  const hasCode = () => loginCode.value.challenge === challenge && Date.now() < loginCode.value.expiresAt;
  const needsProof = !hasCode();
  /** @param {Record<string, string>} fields */
  const respond = (fields) => location.replace(`http://127.0.0.1:${port}/callback${queryString({ ...fields, state: challenge })}`);
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      if (needsProof) await reauthentication.confirm();
      if (!hasCode()) throw formError('This page has been open for too long. Confirm your identity again.');
      respond({ code: loginCode.value.code });
    });
  }
  return html`${header}
    ${h(Card, { title: 'Confirm the login' }, html`<form class="form" onSubmit=${submit}>
      <p>A program on this computer asks to act as <strong>${session.value?.login}</strong> for 8 hours.</p>
      <p>Allow it only if you have just run <code>conclave login --browser</code>, and your terminal shows the code <strong>${confirmationCode(challenge)}</strong>.</p>
      ${needsProof && reauthentication.field} ${action.error && h(Result, { of: action })}
      <p class="buttons">
        <button class="main">Allow</button><button type="button" onClick=${() => respond({ error: 'access_denied' })}>Deny</button>
      </p>
    </form>`)}`;
}
