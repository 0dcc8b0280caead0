// Invites a user, disables and enables a user or host, and lists what to rotate after a user has left.

import { part, get, send, changes, useAction, useLoaded } from '../lib/api.js';
import { Dialog } from '../lib/dialog.js';
import { FormDialog } from '../lib/form.js';
import { Card, CodeBlock, Command, IdLink, Time, quoted, shown, table, useFirst } from '../lib/parts.js';
import { ROOT, account, ways } from '../lib/session.js';
import { h, html, useState } from '../lib/ui.js';
import { useReauthentication } from './reauthentication.js';

/** @typedef {{kind: keyof typeof KINDS, id: string, seen_at: string}} KnownSecret */
/** @typedef {{items: KnownSecret[], users_to_verify: string[], next: number | null, has_gaps: boolean, audited_since: string | null}} OffboardingPage */

/** In the order of rotation. */
const KINDS = {
  'host-factory-token': 'Host factory tokens',
  'secret-id': 'Secret IDs',
  'user-api-key': 'API key or invitation',
  'host-api-key': 'API key',
  variable: 'Value',
};

/** @param {string} collection @param {string} name */
const pathOf = (collection, name) => `/${collection}/${part(account.value)}/${part(name)}`;

/** Returns the link. @param {string} name @param {import('../lib/api.js').Options} options */
export async function invite(name, options) {
  const { invitation } = await get(pathOf('invitations', name), { method: 'POST', ...options });
  return `${ROOT}#/invitation/${invitation}`;
}

/** Only its button closes it, so that a stray click does not lose the link. @param {{name: string, url: string, close: () => void}} props */
export function InvitationDialog({ name, url, close }) {
  return h(Dialog, { label: 'Invitation', isLarge: true }, html`<h2>Invitation for ${name}</h2>
    <p class="callout warn">Send this link over a private channel. It sets the user's first password, works once, and expires in 3 days.</p>
    ${!ways.value.some((way) => way.type === 'password') && html`<p class="callout warn">This console accepts only LDAP or single sign-on, so the password will work only on the command line.</p>`}
    ${h(CodeBlock, { text: url, label: 'Invitation link' })}
    <p class="buttons"><button type="button" class="main" onClick=${close}>Done</button></p>`);
}

/** @param {{kind: string, name: string, record: Resource}} props */
export function LoginActions({ kind, name, record }) {
  const [dialog, setDialog] = useState('');
  const close = () => setDialog('');
  // A role that only policy disables can be disabled here too, so that no later load or sync enables it.
  const action = record.disabled_by_administrator ? 'Enable' : 'Disable';
  return html`${kind === 'user' && !record.disabled && html`<button type="button" onClick=${() => setDialog('Invite')}>Invite</button>`}
    <button type="button" onClick=${() => setDialog(action)}>${action} ${kind}</button>
    ${dialog === 'Invite' ? h(Invite, { name, close }) : dialog && h(SetDisabled, { kind, name, disabled: dialog === 'Disable', close })}`;
}

/** @param {{name: string, close: () => void}} props */
function Invite({ name, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  const [url, setUrl] = useState('');
  const [resets, setResets] = useState(false);
  if (url) return h(InvitationDialog, { name, url, close });
  const submit = async () => setUrl(await invite(name, { query: { reset_password: resets ? 'true' : undefined }, ...(await reauthentication.confirm()) }));
  return h(
    FormDialog,
    { title: 'Invite user', text: 'Create invitation', staysOpen: true, action, submit, close },
    html`<p>An invitation lets <code>${name}</code> set a first password. Their API key and any earlier invitation stop working immediately.</p>`,
    html`<label class="check"><input type="checkbox" checked=${resets} onChange=${() => setResets(!resets)} /> Remove the current password, which the user has forgotten</label>`,
    reauthentication.field,
  );
}

/** @param {{kind: string, name: string, disabled: boolean, close: () => void}} props */
function SetDisabled({ kind, name, disabled, close }) {
  const action = useAction();
  const reauthentication = useReauthentication();
  async function submit() {
    const proof = disabled ? {} : await reauthentication.confirm();
    await send(pathOf(`${kind}s`, name), { method: 'PATCH', body: JSON.stringify({ disabled }), ...proof });
    changes.policy.value += 1;
  }
  const text = disabled ? 'Disable' : 'Enable';
  return h(
    FormDialog,
    { title: `${text} ${kind}`, text, isDanger: disabled, action, submit, close },
    disabled
      ? html`<p><code>${name}</code> can no longer log in, and all of the ${kind}'s sessions, tokens and database leases are revoked. You can enable the ${kind} again.</p>`
      : html`<p><code>${name}</code> can log in again with the same credentials.</p>`,
    !disabled && reauthentication.field,
  );
}

/** All pages as one. @param {string} name @param {AbortSignal} signal @returns {Promise<OffboardingPage>} */
async function loadReport(name, signal) {
  /** @type {Map<string, KnownSecret>} */
  const found = new Map();
  /** @type {Set<string>} */
  const users = new Set();
  let hasGaps = false;
  for (let before; ; ) {
    /** @type {OffboardingPage} */
    const page = await get(pathOf('offboarding', name), { query: { before }, signal });
    for (const item of page.items) if (!found.has(item.kind + item.id)) found.set(item.kind + item.id, item);
    for (const user of page.users_to_verify) users.add(user);
    hasGaps ||= page.has_gaps;
    before = page.next ?? undefined;
    if (before !== undefined) continue;
    const order = Object.keys(KINDS);
    const items = [...found.values()].sort((one, other) => order.indexOf(one.kind) - order.indexOf(other.kind));
    return { ...page, items, users_to_verify: [...users], has_gaps: hasGaps };
  }
}

/** @param {{name: string}} props */
export function Offboarding({ name }) {
  const found = useLoaded(name, (signal) => loadReport(name, signal), ['policy', 'values']);
  const { some, more } = useFirst(found.data?.items ?? [], 'secrets', 100);
  /** @param {KnownSecret} item */
  const cells = ({ kind, id, seen_at }) => [h(IdLink, { id }), KINDS[kind], h(Time, { at: seen_at, isRelative: true })];
  /** @param {OffboardingPage} report */
  const show = ({ items, users_to_verify: users, has_gaps, audited_since }) => html`
    ${audited_since !== null && html`<p class="callout warn">This list may be incomplete, because older audit records have been deleted.</p>`}
    ${has_gaps && html`<p class="callout warn">This list may be incomplete, because a node has lost audit records.</p>`}
    <p>${items.length ? 'These secrets have not changed since this user saw them.' : 'No secret that this user has seen remains to be rotated.'}</p>
    ${items.length > 0 && table('Secrets to rotate', ['Name', 'Secret', 'Last seen'], some, cells)} ${more}
    ${users.length > 0 && html`<p>This user could also have set the passwords of these users. Confirm that each belongs to a colleague who has chosen the password.</p>
      <ul class="list">${users.map((id) => html`<li>${h(IdLink, { id })}</li>`)}</ul>`}`;
  return h(Card, { title: 'Secrets to rotate', isWide: true }, shown({ from: found, show }), h(Command, { text: `conclave user offboard ${quoted(name)}` }));
}
